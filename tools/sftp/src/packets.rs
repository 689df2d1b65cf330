//! Splits the byte stream of a channel into SFTP packets.
//!
//! What must hold: the length of a packet is checked before its bytes are buffered. The data of a WRITE is
//! not buffered at all, but passed on in the pieces in which it arrives. That avoids copying each uploaded
//! file two more times.

use crate::limits::PACKET_BYTES_MAX;
use bytes::{Buf, Bytes, BytesMut};
use russh::{ChannelMsg, ChannelReadHalf};
use russh_sftp::protocol::{Packet, SftpHandle};

const LENGTH_BYTES: usize = 4;
const SSH_FXP_WRITE: u8 = 6;
/// The maximum length of a handle according to the SFTP specification.
const HANDLE_BYTES_MAX: usize = 256;

pub(crate) enum Received {
    /// Any packet but WRITE.
    Packet(Packet),
    /// The next piece of a WRITE's data, to be written at `Write::offset`. It is the last piece if
    /// `Write::left` is 0.
    Piece(Write, Bytes),
    /// A packet is malformed or too long, so the rest of the stream cannot be parsed reliably.
    Malformed,
    End,
}

/// The fields of a WRITE request, without its data.
#[derive(Clone)]
pub(crate) struct Write {
    pub(crate) id: u32,
    pub(crate) handle: SftpHandle,
    pub(crate) offset: u64,
    pub(crate) left: usize,
}

pub(crate) struct Packets {
    channel: ChannelReadHalf,
    buffer: BytesMut,
    /// The WRITE request whose data is still arriving, if any.
    write: Option<Write>,
    /// The number of bytes to skip after the data of a WRITE, up to the end of its packet. Such padding
    /// occurs because rclone sends its whole buffer with the last bytes of a file.
    padding: usize,
}

impl Packets {
    pub(crate) fn new(channel: ChannelReadHalf) -> Packets {
        Packets { channel, buffer: BytesMut::new(), write: None, padding: 0 }
    }

    /// Waits for the next packet or piece of a WRITE. This is cancel-safe: dropping the future loses no
    /// bytes.
    pub(crate) async fn next(&mut self) -> Received {
        loop {
            if let Some(received) = self.cut() {
                return received;
            }
            match self.channel.wait().await {
                // The buffer is empty, so take over the message's allocation instead of copying its bytes.
                Some(ChannelMsg::Data { data }) if self.buffer.is_empty() => self.buffer = data.into(),
                Some(ChannelMsg::Data { data }) => self.buffer.extend_from_slice(&data),
                Some(ChannelMsg::Eof | ChannelMsg::Close) | None => return Received::End,
                Some(_) => {}
            }
        }
    }

    /// Takes the next packet or piece of a WRITE from the buffer. Returns `None` if more bytes must arrive
    /// first.
    fn cut(&mut self) -> Option<Received> {
        if self.buffer.is_empty() {
            return None;
        }
        if let Some(write) = self.write.take() {
            return Some(self.cut_piece(write));
        }
        let skipped = self.padding.min(self.buffer.len());
        self.buffer.advance(skipped);
        self.padding -= skipped;
        let (length, rest) = self.buffer.split_first_chunk::<LENGTH_BYTES>()?;
        let length = u32::from_be_bytes(*length) as usize;
        if length > PACKET_BYTES_MAX {
            return Some(Received::Malformed);
        }
        let arrived = &rest[..rest.len().min(length)];
        let is_whole = arrived.len() == length;
        if arrived.first() == Some(&SSH_FXP_WRITE) {
            return match parse_write(arrived) {
                Some((write, head_bytes)) if write.left <= length - head_bytes => {
                    self.padding = length - head_bytes - write.left;
                    self.buffer.advance(LENGTH_BYTES + head_bytes);
                    Some(self.cut_piece(write))
                }
                None if !is_whole => None,
                _ => Some(Received::Malformed),
            };
        }
        if !is_whole {
            return None;
        }
        self.buffer.advance(LENGTH_BYTES);
        let mut bytes = self.buffer.split_to(length).freeze();
        Some(Packet::try_from(&mut bytes).map_or(Received::Malformed, Received::Packet))
    }

    fn cut_piece(&mut self, mut write: Write) -> Received {
        let bytes = self.buffer.split_to(write.left.min(self.buffer.len())).freeze();
        write.left -= bytes.len();
        if write.left > 0 {
            let offset = write.offset.saturating_add(bytes.len() as u64);
            self.write = Some(Write { offset, ..write.clone() });
        }
        Received::Piece(write, bytes)
    }
}

/// Parses the fields that precede the data of a WRITE. Also returns their length, including the type byte.
/// Returns `None` if the fields are incomplete or the handle is too long.
fn parse_write(packet: &[u8]) -> Option<(Write, usize)> {
    let mut rest = packet.get(1..)?;
    let id = rest.try_get_u32().ok()?;
    let handle_bytes = rest.try_get_u32().ok()? as usize;
    if handle_bytes > HANDLE_BYTES_MAX {
        return None;
    }
    let (handle, mut rest) = rest.split_at_checked(handle_bytes)?;
    let offset = rest.try_get_u64().ok()?;
    let left = rest.try_get_u32().ok()? as usize;
    let handle = SftpHandle::from(handle);
    Some((Write { id, handle, offset, left }, packet.len() - rest.len()))
}
