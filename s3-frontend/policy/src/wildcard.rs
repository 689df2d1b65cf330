//! Matching of `*` and `?`, whatever the parts of a pattern are.

/// What a part of a pattern does at one place of the text.
pub(crate) enum Step {
    /// `*`: takes any number of characters.
    Star,
    /// Takes this many bytes.
    Take(usize),
    /// Does not match here.
    Fail,
    /// The comparison ends without a match.
    Stop,
}

/// Whether the parts match the whole text. After a mismatch only the last `*` takes more, so the time is at most the product of both
/// lengths.
pub(crate) fn matches<'a, T>(parts: &'a [T], text: &[u8], step: impl Fn(&'a T, &[u8]) -> Step) -> bool {
    let (mut part, mut at) = (0, 0);
    let mut retry = None;
    loop {
        let taken = match parts.get(part).map(|next| step(next, &text[at..])) {
            None if at == text.len() => return true,
            Some(Step::Star) if part + 1 == parts.len() => return true,
            Some(Step::Star) => {
                retry = Some((part + 1, at));
                Some(0)
            }
            Some(Step::Take(length)) => Some(length),
            Some(Step::Stop) => return false,
            None | Some(Step::Fail) => None,
        };
        if let Some(length) = taken {
            (part, at) = (part + 1, at + length);
            continue;
        }
        match retry {
            Some((after_star, from)) if from < text.len() => {
                let next = from + char_len(&text[from..]);
                retry = Some((after_star, next));
                (part, at) = (after_star, next);
            }
            _ => return false,
        }
    }
}

/// Bytes of the first character of a text in UTF-8; 0 where there is none.
pub(crate) fn char_len(text: &[u8]) -> usize {
    let is_continuation = |byte: &&u8| **byte & 0xC0 == 0x80;
    text.len().min(1) + text.iter().skip(1).take_while(is_continuation).count()
}

/// The letters and digits of ASCII, in either case, are the digits of this radix.
const RADIX: u32 = 36;

/// A name of at most 63 letters and digits, prepared so that each character of a pattern takes one step. A policy can have thousands of
/// patterns, and each is compared with the names of all actions.
pub(crate) struct Name {
    /// For each letter and digit, bit `n` says whether the name has it at position `n`.
    positions: [u64; RADIX as usize],
    len: usize,
}

impl Name {
    pub(crate) fn new(text: &str) -> Name {
        let mut positions = [0; RADIX as usize];
        for (at, char) in text.chars().enumerate() {
            if let Some(digit) = char.to_digit(RADIX) {
                positions[digit as usize] |= 1 << at;
            }
        }
        Name { positions, len: text.len() }
    }

    /// Whether it matches a pattern, in any case. This is the shift-and algorithm.
    pub(crate) fn matches(&self, pattern: &str) -> bool {
        // Bit `n`: the pattern so far matches the first `n` characters.
        let mut ends: u64 = 1;
        for char in pattern.chars() {
            ends = match char {
                // The lowest bit that is set, and all above it.
                '*' => ends | ends.wrapping_neg(),
                '?' => ends << 1,
                _ => char.to_digit(RADIX).map_or(0, |digit| (ends & self.positions[digit as usize]) << 1),
            };
            if ends == 0 {
                return false;
            }
        }
        ends & (1 << self.len) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::proptest;

    /// Whether a name matches a pattern, without regard to the case of ASCII letters.
    fn matches_name(pattern: &str, name: &str) -> bool {
        matches(pattern.as_bytes(), name.as_bytes(), |part, rest| match (part, rest.first()) {
            (b'*', _) => Step::Star,
            (b'?', Some(_)) => Step::Take(1),
            (part, Some(byte)) if part.eq_ignore_ascii_case(byte) => Step::Take(1),
            _ => Step::Fail,
        })
    }

    proptest! {
        #[test]
        fn a_prepared_name_matches_as_its_text_does(pattern in "[aAb3é*?]{0,6}", name in "[aAb3]{0,5}") {
            assert_eq!(Name::new(&name).matches(&pattern), matches_name(&pattern, &name));
        }
    }

    #[test]
    fn wildcards_match_as_documented() {
        for (pattern, name, expected) in [
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("*", "anything", true),
            ("Get*", "getobject", true),
            ("Get*", "PutObject", false),
            ("*Object", "GetObject", true),
            ("*Object", "GetObjectAcl", false),
            ("*Object*", "GetObjectAcl", true),
            ("Get?bject", "GetObject", true),
            ("GetObject?", "GetObject", false),
            ("*a*b*c", "aXbXcXbXc", true),
            ("*a*b*c", "aXbXcXbX", false),
            ("**?*", "x", true),
            ("**?*", "", false),
        ] {
            assert_eq!(matches_name(pattern, name), expected, "{pattern} {name}");
            assert_eq!(Name::new(name).matches(pattern), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn many_stars_take_no_exponential_time() {
        assert!(!matches_name(&"*a".repeat(500), &"a".repeat(400)));
    }
}
