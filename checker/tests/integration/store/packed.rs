//! Randomly compresses a test file or adds a byte order mark, as real files may have.

use std::io::Write;

use crate::store::Dice;

/// Returns the file unchanged, compressed, or (if it is text) with a byte order mark.
pub fn packed(text: Vec<u8>, dice: Dice) -> Vec<u8> {
    let binary = text.starts_with(b"JEPSEN");
    match dice(5) {
        0 => {
            let mut z = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            z.write_all(&text).unwrap();
            z.finish().unwrap()
        }
        1 => zstd::stream::encode_all(&text[..], 1).unwrap(),
        2 if !binary => [b"\xef\xbb\xbf", &text[..]].concat(),
        _ => text,
    }
}
