//! Ranges of addresses in CIDR notation.

use ipnet::IpNet;
use std::net::IpAddr;

/// A range of IP addresses that share a prefix of bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(IpNet);

impl Network {
    /// Parses a range such as `192.0.2.0/24` or `2001:db8::/32`, or a single address.
    pub fn parse(text: &str) -> Option<Network> {
        let range = match text.split_once('/') {
            // `IpNet`'s own parser refuses a prefix such as `/024`, which a stored policy may have.
            Some((address, bits)) if !bits.starts_with('+') => {
                IpNet::new(address.parse().ok()?, bits.parse().ok()?).ok()?
            }
            _ => IpNet::from(text.parse::<IpAddr>().ok()?),
        };
        // Convert an IPv4-mapped range to IPv4: `::ffff:192.0.2.0/120` becomes `192.0.2.0/24`.
        Some(Network(match (range.addr().to_canonical(), range.prefix_len().checked_sub(96)) {
            (address @ IpAddr::V4(_), Some(bits)) => IpNet::new(address, bits).ok()?,
            _ => range,
        }))
    }

    /// Whether `address` is in the range. An IPv4-mapped IPv6 address (`::ffff:192.0.2.1`) is treated as its
    /// IPv4 address.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    /// Whether S3 regards the range as public, which means wider than /8 for IPv4 or wider than /32 for IPv6.
    pub(crate) fn is_public(&self) -> bool {
        self.0.prefix_len() < if self.0.addr().is_ipv4() { 8 } else { 32 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_contain_what_begins_with_their_bits() {
        for (range, address, expected) in [
            ("192.0.2.0/24", "192.0.2.255", true),
            ("192.0.2.0/24", "192.0.3.0", false),
            ("192.0.2.77/24", "192.0.2.1", true),
            ("192.0.2.1", "192.0.2.1", true),
            ("192.0.2.1", "192.0.2.2", false),
            ("0.0.0.0/0", "8.8.8.8", true),
            ("0.0.0.0/0", "::1", false),
            ("192.0.2.0/24", "::ffff:192.0.2.9", true),
            ("2001:DB8:1234:5678::/64", "2001:db8:1234:5678::1", true),
            ("2001:DB8:1234:5678::/64", "2001:db8:1234:5679::1", false),
            ("::/0", "2001:db8::1", true),
            ("::/0", "192.0.2.1", false),
            ("::/0", "::ffff:192.0.2.1", false),
            ("::ffff:192.0.2.0/95", "192.0.2.1", false),
            ("192.0.2.0/24", "::192.0.2.1", false),
            ("192.0.2.0/024", "192.0.2.1", true),
            ("192.0.2.0/024", "192.0.3.1", false),
        ] {
            let range = Network::parse(range).unwrap();
            assert_eq!(range.contains(address.parse().unwrap()), expected, "{range:?} {address}");
        }
        for text in ["", "192.0.2.0/33", "192.0.2/24", "192.0.2.0/", "192.0.2.0/+8", "::/129", "example.com"]
        {
            assert_eq!(Network::parse(text), None, "{text}");
        }
        for text in [
            "010.0.0.0/8",
            "0x0a.0.0.0/8",
            "10.0.0.0/264",
            "10.0.0.0/-0",
            "10.0.0.0/8/8",
            " 10.0.0.0/8",
            "[::1]",
        ] {
            assert_eq!(Network::parse(text), None, "{text}");
        }
    }

    #[test]
    fn ranges_of_ipv4_can_be_written_as_ipv6() {
        for (mapped, plain) in [
            ("::ffff:192.0.2.1", "192.0.2.1"),
            ("::ffff:192.0.2.0/120", "192.0.2.0/24"),
            ("::ffff:0:0/96", "0.0.0.0/0"),
        ] {
            assert_eq!(Network::parse(mapped).unwrap(), Network::parse(plain).unwrap(), "{mapped}");
        }
        assert_eq!(Network::parse("192.0.2.0/120"), None);
    }
}
