//! Finds the DNS answers in a pod's TCP segments.

use std::collections::VecDeque;
use std::net::SocketAddr;

/// How many incomplete answers are kept. Each has up to 64 KiB.
const MAX_INCOMPLETE: usize = 16;

/// The start of each incomplete answer, with its client and the sequence number that continues it.
#[derive(Default)]
pub(super) struct Streams(VecDeque<((SocketAddr, u32), Vec<u8>)>);

impl Streams {
    /// The messages that a segment completes. One that continues no message is taken to start one.
    pub(super) fn push(&mut self, client: SocketAddr, sequence: u32, segment: &[u8]) -> Vec<Vec<u8>> {
        let position = self.0.iter().position(|(key, _)| *key == (client, sequence));
        let mut data = position.and_then(|at| self.0.remove(at)).map(|(_, data)| data).unwrap_or_default();
        data.extend(segment);
        let mut rest = &data[..];
        let mut messages = Vec::new();
        while let Some((length, tail)) = rest.split_first_chunk()
            && let Some((message, tail)) = tail.split_at_checked(u16::from_be_bytes(*length).into())
        {
            messages.push(message.to_vec());
            rest = tail;
        }
        // Without this check, the middle of an answer could pass for a length and hide the answers that follow.
        let has_one_question = rest.get(6..8).is_none_or(|count| count == [0, 1]);
        if !rest.is_empty() && has_one_question {
            self.0.push_front(((client, sequence.wrapping_add(segment.len() as u32)), rest.to_vec()));
            self.0.truncate(MAX_INCOMPLETE);
        }
        messages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_found_wherever_the_segments_end() {
        let client = "10.16.0.2:4000".parse().unwrap();
        let framed = [0, 8, 7, 7, 0x80, 0, 0, 1, 0, 0];
        for size in 1..=30 {
            let mut streams = Streams::default();
            let mut sequence = u32::MAX - 12;
            let mut found = streams.push(client, sequence - 9, &[9; 9]);
            for segment in framed.repeat(3).chunks(size) {
                found.extend(streams.push(client, sequence, segment));
                sequence = sequence.wrapping_add(segment.len() as u32);
            }
            assert_eq!(found, [&framed[2..]; 3], "{size}");
        }
    }
}
