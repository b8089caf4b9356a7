//! Decodes the values that Fressian, the binary encoding of Jepsen's store file, writes as a type
//! tag followed by fields. Examples are maps, sets, keywords and Jepsen's operations.

use super::bytes::{Bad, Parsed};
use super::plain::{clipped, fields_of, hex, pairs, whole};
use super::{Fressian, List};
use crate::Value;
use crate::raw::text_of;

impl Fressian {
    pub(super) fn tagged(&mut self, tag: &str, fields: Option<u64>, at: u64) -> Parsed<Value> {
        if let (Some(told), Some(want)) = (fields, fields_of(tag))
            && told != want
        {
            let what = format!("`{tag}` with {told} fields, not {want}");
            return Err(Bad::at(at, what));
        }
        if let Some(value) = self.scalar(tag, at)? {
            return Ok(value);
        }
        Ok(match tag {
            "jepsen.history.Op" => self.operation(at)?,
            "map" | "multiset" => match self.value()? {
                Value::List(items) => Value::Map(pairs(items, at)?),
                // A multiset is a map from each element to its count.
                map @ Value::Map(_) if tag == "multiset" => map,
                _ => {
                    return Err(Bad::at(
                        at,
                        "a map is not encoded as a list of keys and values",
                    ));
                }
            },
            "set" | "persistent-hash-set" | "persistent-sorted-set" => match self.value()? {
                Value::List(items) => Value::Set(items),
                Value::Null => Value::Set(Vec::new()),
                _ => return Err(Bad::at(at, "a set is not encoded as a list")),
            },
            "key" | "sym" => {
                let space = self.value()?;
                match (space, self.value()?) {
                    (Value::Null, name @ Value::Str(_)) => name,
                    (Value::Str(space), Value::Str(name)) => {
                        Value::Str(self.interner.get(&format!("{space}/{name}")))
                    }
                    _ => return Err(Bad::at(at, "a keyword's name is not a string")),
                }
            }
            "vec" | "atom" | "throwable" | "date-time" | "instant" | "uri" | "regex" => {
                self.value()?
            }
            "map-entry" => Value::List(vec![self.value()?, self.value()?]),
            "record" => {
                self.value()?;
                self.value()?
            }
            "int[]" | "long[]" | "float[]" | "double[]" | "boolean[]" | "Object[]" => {
                let n = self.count()?;
                Value::List(self.items(List::Of(n))?)
            }
            _ => match fields {
                Some(n) if self.skipping => {
                    self.items(List::Of(n))?;
                    Value::Null
                }
                _ => {
                    let what = format!("unknown tag `{}`", clipped(tag));
                    return Err(Bad::at(at, what));
                }
            },
        })
    }

    /// Decodes a tagged character, number or identifier. Returns `None` for any other tag.
    fn scalar(&mut self, tag: &str, at: u64) -> Parsed<Option<Value>> {
        Ok(Some(match tag {
            "char" => match u32::try_from(self.int()?).ok().and_then(char::from_u32) {
                Some(c) => Value::Str(self.interner.get(c.encode_utf8(&mut [0; 4]))),
                None => self.strange(at, "half a character")?,
            },
            "byte" => Value::Int(self.int()?),
            "ratio" => {
                let over = text_of(self.value()?);
                let under = text_of(self.value()?);
                Value::Str(format!("{over}/{under}").into())
            }
            "bigint" => match whole(&self.plain_octets()?) {
                Some(i) => Value::Int(i),
                None => self.strange(at, "an integer does not fit in 128 bits")?,
            },
            "bigdec" => {
                let digits = whole(&self.plain_octets()?);
                let scale = self.int()?;
                let told = digits.map(|d| format!("{d}e{}", -scale));
                match told.and_then(|t| t.parse().ok()) {
                    Some(x) => Value::Float(x),
                    None => self.strange(at, "a decimal number does not fit in 128 bits")?,
                }
            }
            "uuid" => {
                let hex = hex(&self.plain_octets()?);
                let parts = [2..10, 10..14, 14..18, 18..22, 22..34].map(|r| hex.get(r));
                match parts {
                    [Some(a), Some(b), Some(c), Some(d), Some(e)] if hex.len() == 34 => {
                        Value::Str(format!("{a}-{b}-{c}-{d}-{e}").into())
                    }
                    _ => return Err(Bad::at(at, "a uuid is not 16 bytes long")),
                }
            }
            "inst" => Value::Str(format!("inst {}", self.int()?).into()),
            _ => return Ok(None),
        }))
    }

    fn operation(&mut self, at: u64) -> Parsed<Value> {
        let names = self.names.0.clone();
        let mut members = Vec::with_capacity(8);
        for (n, name) in names.into_iter().enumerate() {
            let v = match n {
                0 | 1 => Value::Int(self.int()?),
                _ => self.value()?,
            };
            members.push((name, v));
        }
        match self.value()? {
            Value::Null => {}
            // Jepsen repeats `:type` and `:f` among the further fields.
            Value::Map(mut others) => {
                others.retain(|field| !members.contains(field));
                members.extend(others);
            }
            _ => {
                return Err(Bad::at(
                    at,
                    "the extra fields of an operation are not a map",
                ));
            }
        }
        Ok(Value::Map(members))
    }

    fn strange(&self, at: u64, what: &str) -> Parsed<Value> {
        match self.skipping {
            true => Ok(Value::Null),
            false => Err(Bad::at(at, what)),
        }
    }

    fn plain_octets(&mut self) -> Parsed<Vec<u8>> {
        let at = self.bytes.at();
        match self.bytes.byte()? {
            code @ 0xD0..=0xD9 => self.octets(code),
            _ => Err(Bad::at(at, "expected bytes")),
        }
    }
}
