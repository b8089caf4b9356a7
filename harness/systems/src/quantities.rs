//! Converts a parameter's value into a plain number, in the unit that ends the parameter's name.
//! For example, `delay_ms = "1.5s"` becomes `delay_ms = 1500`. Sizes are converted in the same way.

use fencepost_history::units;
use serde_json::{Map, Value};

/// Replaces each duration or size given as text with a number in the parameter's unit. Other values
/// are left for the parameter's reader to accept or reject.
pub(crate) fn convert(params: &mut Map<String, Value>) {
    for (name, value) in params {
        if let Some(number) = value.as_str().and_then(|text| number(name, text.trim())) {
            *value = number;
        }
    }
}

fn number(name: &str, text: &str) -> Option<Value> {
    let time = |nanos_per_unit: f64| {
        let (sign, text) = text.strip_prefix('-').map_or((1.0, text), |t| (-1.0, t));
        Some(sign * units::duration(text).ok()?.as_nanos() as f64 / nanos_per_unit)
    };
    let size = |bytes_per_unit: u64| Some(units::size(text).ok()?.div_ceil(bytes_per_unit) as f64);
    let with_unit = match name.rsplit('_').next()? {
        "ms" => time(1e6),
        "s" => time(1e9),
        "bytes" | "leave" => size(1),
        "kb" => size(1 << 10),
        "mb" => size(1 << 20),
        "percent" => None,
        _ => return None,
    };
    let number = text.parse::<f64>().ok().or(with_unit)?;
    // Integer parameters refuse a float, even if it has no fraction.
    if number.fract() == 0.0 && number.abs() < 9e15 {
        return Some((number as i64).into());
    }
    serde_json::Number::from_f64(number).map(Value::Number)
}
