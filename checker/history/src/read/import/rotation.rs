//! The names that log rotation gives to the older parts of a file.

/// The name of the log that a file was rotated from: `app.log` for `app.log.2.gz`,
/// `app.log-20240101` and `app-2024-01-01.log`.
pub(super) fn unrotated(name: &str) -> String {
    let plain = [".gz", ".zst"]
        .iter()
        .find_map(|end| name.strip_suffix(end));
    let name = plain.unwrap_or(name);
    if let Some(stem) = name.strip_suffix(".log").and_then(without_date) {
        return format!("{stem}.log");
    }
    let stem = without_date(name).or_else(|| without_number(name));
    stem.unwrap_or(name).to_owned()
}

fn without_date(name: &str) -> Option<&str> {
    ["9999-99-99", "99999999", "9999999999"]
        .iter()
        .find_map(|pattern| {
            let (stem, date) = name.split_at_checked(name.len().checked_sub(pattern.len())?)?;
            let shape = date
                .bytes()
                .map(|b| if b.is_ascii_digit() { b'9' } else { b });
            stem.strip_suffix(['-', '.', '_'])
                .filter(|_| shape.eq(pattern.bytes()))
        })
}

/// A longer number is a process ID, and `10.0.0.1` is an address.
fn without_number(name: &str) -> Option<&str> {
    let is_count = |text: &str| text.len() <= 3 && text.parse::<u16>().is_ok();
    let (stem, number) = name.rsplit_once('.')?;
    let is_address = stem
        .rsplit_once('.')
        .is_some_and(|(_, last)| is_count(last));
    (is_count(number) && !is_address).then_some(stem)
}
