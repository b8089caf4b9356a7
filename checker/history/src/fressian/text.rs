//! Decodes the strings in Jepsen's binary store file. They use Java's variant of UTF-8, which
//! encodes a character such as an emoji as two separate UTF-16 surrogates.

/// Decodes a string, or returns `None` if the bytes are invalid. An unpaired surrogate becomes
/// U+FFFD, as it does in an escape sequence.
pub(super) fn decoded(bytes: Vec<u8>) -> Option<String> {
    let bytes = match String::from_utf8(bytes) {
        Ok(text) => return Some(text),
        Err(e) => e.into_bytes(),
    };
    let mut units = Vec::with_capacity(bytes.len());
    let mut rest = bytes.iter().copied();
    while let Some(first) = rest.next() {
        let (bits, more) = match first {
            0x00..=0x7F => (first, 0),
            0xC0..=0xDF => (first & 0x1F, 1),
            0xE0..=0xEF => (first & 0x0F, 2),
            _ => return None,
        };
        let mut unit = u16::from(bits);
        for _ in 0..more {
            let next = rest.next().filter(|b| b & 0xC0 == 0x80)?;
            unit = unit << 6 | u16::from(next & 0x3F);
        }
        units.push(unit);
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_become_one_character() {
        for (bytes, want) in [
            (&b"plain"[..], Some("plain")),
            ("é€".as_bytes(), Some("é€")),
            (b"\xed\xa0\xbd\xed\xb8\x80!", Some("😀!")),
            (b"\xed\xa0\xbd!", Some("\u{fffd}!")),
            (b"\xc3", None),
            (b"\xe2\x82", None),
            (b"\xff", None),
            (b"\xe2A\x82", None),
        ] {
            assert_eq!(decoded(bytes.to_vec()).as_deref(), want, "{bytes:?}");
        }
    }
}
