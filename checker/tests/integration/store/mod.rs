//! Writes Jepsen's store file for tests. It follows jepsen.store.format and the Fressian
//! specification, and shares no code with the reader.
#![allow(dead_code)]

use fencepost_history::Value;

/// A Clojure value, which has more forms than [`Value`].
#[derive(Clone)]
pub enum Term {
    Keyword(String),
    Plain(Value),
    /// A tag with its fields.
    Tagged(&'static str, Vec<Term>),
    /// Bytes that are written unchanged.
    Raw(Vec<u8>),
}

/// A source of random numbers, to choose between encodings that the format allows.
pub type Dice<'a> = &'a mut dyn FnMut(u64) -> u64;

/// One Fressian stream, with its caches.
#[derive(Default)]
pub struct Stream {
    pub out: Vec<u8>,
    shared: Vec<Vec<u8>>,
    tags: Vec<String>,
}

/// For each packed integer encoding of two or more bytes: the code for zero, and the number of
/// codes on each side of it.
const PACKED: [(i64, i64); 6] = [
    (0x50, 16),
    (0x68, 8),
    (0x72, 2),
    (0x76, 2),
    (0x7A, 2),
    (0x7E, 2),
];

impl Stream {
    pub fn int(&mut self, i: i64, dice: Dice) {
        if dice(8) == 0 {
            self.out.push(0xF8);
            return self.out.extend(i.to_be_bytes());
        }
        if (0..64).contains(&i) || i == -1 {
            return self.out.push(i as u8);
        }
        for (n, (zero, side)) in PACKED.iter().enumerate() {
            let bits = 8 * (n as u32 + 1);
            let span = side << bits;
            if (-span..span).contains(&i) {
                self.out.push((zero + (i >> bits)) as u8);
                let bytes = i.to_be_bytes();
                return self.out.extend(&bytes[7 - n..]);
            }
        }
        self.out.push(0xF8);
        self.out.extend(i.to_be_bytes());
    }

    fn string(&mut self, text: &str, dice: Dice) {
        // Encode each half of a surrogate pair separately.
        let mut bytes = Vec::new();
        for unit in text.encode_utf16() {
            match unit {
                0..0x80 => bytes.push(unit as u8),
                0x80..0x800 => bytes.extend([0xC0 | (unit >> 6) as u8, 0x80 | (unit & 63) as u8]),
                _ => bytes.extend([
                    0xE0 | (unit >> 12) as u8,
                    0x80 | (unit >> 6 & 63) as u8,
                    0x80 | (unit & 63) as u8,
                ]),
            }
        }
        let mut rest = &bytes[..];
        while rest.len() > 1 && dice(6) == 0 && text.is_ascii() {
            let (piece, more) = rest.split_at(rest.len() / 2);
            self.out.push(0xE2);
            self.int(piece.len() as i64, dice);
            self.out.extend(piece);
            rest = more;
        }
        match rest.len() {
            n @ 0..8 => self.out.push(0xDA + n as u8),
            n => {
                self.out.push(0xE3);
                self.int(n as i64, dice);
            }
        }
        self.out.extend(rest);
    }

    fn list(&mut self, items: &[Term], dice: Dice) {
        let n = items.len();
        let closed = dice(4) == 0;
        match n {
            _ if closed => self.out.push(0xED),
            0..8 => self.out.push(0xE4 + n as u8),
            _ => {
                self.out.push(0xEC);
                self.int(n as i64, dice);
            }
        }
        for item in items {
            self.term(item, dice);
        }
        if closed {
            self.out.push(0xFD);
        }
    }

    fn tag(&mut self, name: &str, fields: usize, dice: Dice) {
        match self.tags.iter().position(|t| t == name) {
            Some(n) if n < 16 => self.out.push(0xA0 + n as u8),
            Some(n) => {
                self.out.push(0xF0);
                self.int(n as i64, dice);
            }
            None => {
                self.out.push(0xEF);
                self.string(name, dice);
                self.int(fields as i64, dice);
                self.tags.push(name.to_owned());
            }
        }
    }

    /// Writes a term in full the first time, and afterwards as a reference to the cache.
    fn shared(&mut self, term: &Term, dice: Dice) {
        let mut alone = Stream::default();
        alone.term(term, &mut |_| 1);
        match self.shared.iter().position(|s| *s == alone.out) {
            Some(n) if n < 32 => self.out.push(0x80 + n as u8),
            Some(n) => {
                self.out.push(0xCC);
                self.int(n as i64, dice);
            }
            None => {
                self.out.push(0xCD);
                self.shared.push(alone.out);
                self.term(term, dice);
            }
        }
    }

    pub fn term(&mut self, term: &Term, dice: Dice) {
        match term {
            Term::Raw(bytes) => self.out.extend(bytes),
            Term::Keyword(name) => {
                self.out.push(0xCA);
                let (space, name) = match name.split_once('/') {
                    Some((space, name)) => (Value::Str(space.into()), name),
                    None => (Value::Null, name.as_str()),
                };
                match space {
                    Value::Null => self.out.push(0xF7),
                    space => self.shared(&Term::Plain(space), dice),
                }
                self.shared(&Term::Plain(Value::Str(name.into())), dice);
            }
            Term::Tagged(name, fields) => {
                self.tag(name, fields.len(), dice);
                for field in fields {
                    self.term(field, dice);
                }
            }
            Term::Plain(v) => self.value(v, dice),
        }
    }

    fn value(&mut self, v: &Value, dice: Dice) {
        let plain = |all: &[Value]| all.iter().cloned().map(Term::Plain).collect::<Vec<_>>();
        match v {
            Value::Null => self.out.push(0xF7),
            Value::Bool(b) => self.out.push(if *b { 0xF5 } else { 0xF6 }),
            Value::Int(i) => match i64::try_from(*i) {
                Ok(i) => self.int(i, dice),
                Err(_) => {
                    let bytes = i.to_be_bytes();
                    self.out.extend([0xC6, 0xD9, bytes.len() as u8]);
                    self.out.extend(bytes);
                }
            },
            Value::Float(x) if *x == 0.0 => self.out.push(0xFB),
            Value::Float(x) if *x == 1.0 => self.out.push(0xFC),
            Value::Float(x) => {
                self.out.push(0xFA);
                self.out.extend(x.to_be_bytes());
            }
            Value::Str(s) => self.string(s, dice),
            Value::List(items) if items.len() == 2 && dice(3) == 0 => {
                self.term(&Term::Tagged("map-entry", plain(items)), dice);
            }
            Value::List(items) => self.list(&plain(items), dice),
            Value::Set(items) => {
                let inner = match items.is_empty() {
                    true => Term::Plain(Value::Null),
                    false => Term::Plain(Value::List(items.clone())),
                };
                self.term(&Term::Tagged("persistent-hash-set", vec![inner]), dice);
            }
            Value::Map(members) => {
                let all: Vec<_> = members
                    .iter()
                    .map(|(k, v)| (k.to_string(), Term::Plain(v.clone())))
                    .collect();
                self.map(&all, dice);
            }
        }
    }

    /// Writes a map whose keys are keywords.
    pub fn map(&mut self, members: &[(String, Term)], dice: Dice) {
        self.out.push(0xC0);
        let all: Vec<Term> = members
            .iter()
            .flat_map(|(k, v)| [Term::Keyword(k.clone()), v.clone()])
            .collect();
        self.list(&all, dice);
    }

    /// Writes an operation: its six standard fields in order, and then any others.
    pub fn operation(&mut self, members: &[(String, Term)], dice: Dice) {
        let six = ["index", "time", "type", "process", "f", "value"];
        let of = |name: &str| members.iter().find(|(k, _)| k == name).map(|(_, v)| v);
        self.tag("jepsen.history.Op", 7, dice);
        for name in six {
            match (name, of(name)) {
                (_, Some(v @ Term::Keyword(_))) => self.shared(v, dice),
                (_, Some(v)) => self.term(v, dice),
                ("index" | "time", None) => self.int(-1, dice),
                (_, None) => self.out.push(0xF7),
            }
        }
        let others = members.iter().filter(|(k, _)| !six.contains(&k.as_str()));
        let mut others: Vec<_> = others.cloned().collect();
        // Jepsen repeats these two if an operation has any further field.
        if !others.is_empty() {
            others.extend(
                members
                    .iter()
                    .filter(|(k, _)| k == "type" || k == "f")
                    .cloned(),
            );
        }
        match others.is_empty() {
            true => self.out.push(0xF7),
            false => self.map(&others, dice),
        }
    }
}

/// A file of blocks.
pub struct Store {
    pub out: Vec<u8>,
    pub blocks: Vec<(u32, u64)>,
}

pub const INDEX: u16 = 1;
pub const FRESSIAN: u16 = 2;
pub const MAP: u16 = 3;
pub const STREAM: u16 = 4;
pub const VECTOR: u16 = 5;

impl Store {
    pub fn new(version: u32) -> Store {
        let mut out = b"JEPSEN".to_vec();
        out.extend(version.to_be_bytes());
        out.extend([0; 8]);
        Store {
            out,
            blocks: Vec::new(),
        }
    }

    /// Appends a block, which replaces any earlier block with that id.
    pub fn block(&mut self, id: u32, kind: u16, data: &[u8]) {
        let at = self.out.len();
        self.blocks.retain(|(other, _)| *other != id);
        self.blocks.push((id, at as u64));
        self.out.extend((data.len() as u64 + 28).to_be_bytes());
        self.out.extend([0; 4]);
        self.out.extend(kind.to_be_bytes());
        self.out.extend([0; 14]);
        self.out.extend(data);
        self.seal(at);
    }

    pub fn index(&mut self, id: u32, root: u32) {
        let at = self.out.len() as u64;
        let mut data = root.to_be_bytes().to_vec();
        let own = [(id, at)];
        for (id, at) in self.blocks.iter().chain(&own) {
            data.extend(id.to_be_bytes());
            data.extend(at.to_be_bytes());
        }
        self.block(id, INDEX, &data);
        self.out[10..18].copy_from_slice(&at.to_be_bytes());
    }

    /// Recomputes the checksum of the block at this offset.
    pub fn seal(&mut self, at: usize) {
        let length = u64::from_be_bytes(self.out[at..at + 8].try_into().unwrap());
        let end = at + length as usize;
        self.out[at + 8..at + 12].fill(0);
        let mut sum = flate2::Crc::new();
        sum.update(&self.out[at + 28..end]);
        sum.update(&self.out[at..at + 28]);
        self.out[at + 8..at + 12].copy_from_slice(&sum.sum().to_be_bytes());
    }

    /// Writes the test's map, which has other entries besides the history.
    pub fn test(&mut self, id: u32, history: u32, dice: Dice) {
        let text = |s: &str| Term::Plain(Value::Str(s.into()));
        let reference = Term::Plain(Value::Int(history.into()));
        let mut all = vec![
            ("name".to_owned(), text("a test of locks")),
            (
                "start-time".to_owned(),
                Term::Tagged("date-time", vec![text("20241218T010101.810Z")]),
            ),
            ("members".to_owned(), Term::Tagged("atom", vec![text("n1")])),
            (
                "strange".to_owned(),
                Term::Tagged("some.thing.New", vec![text("a"), text("b")]),
            ),
            (
                "history".to_owned(),
                Term::Tagged("block-ref", vec![reference]),
            ),
            (
                "nodes".to_owned(),
                Term::Plain(Value::List(vec![Value::Str("n1".into()); 9])),
            ),
        ];
        let n = dice(all.len() as u64) as usize;
        all.rotate_left(n);
        let mut stream = Stream::default();
        stream.map(&all, dice);
        self.block(id, FRESSIAN, &stream.out);
    }
}

/// A whole file in version 1. It has streams of a few operations, each followed by a new vector and
/// a new index.
pub fn version_1(events: &[Vec<(String, Term)>], dice: Dice) -> Store {
    let mut store = Store::new(1);
    let chunk = 1 + dice(9) as usize;
    store.block(1, FRESSIAN, &[0xF7]);
    store.test(2, 1, dice);
    let mut parts = Vec::new();
    let mut id = 3;
    for (n, part) in events.chunks(chunk).enumerate() {
        let mut stream = Stream::default();
        for members in part {
            stream.operation(members, dice);
        }
        store.block(id, STREAM, &stream.out);
        parts.extend(((n * chunk) as u64).to_be_bytes());
        parts.extend(id.to_be_bytes());
        let so_far = (n * chunk + part.len()) as u64;
        store.block(1, VECTOR, &[&so_far.to_be_bytes()[..], &parts].concat());
        store.index(id + 1, 2);
        id += 2;
    }
    store.test(id, 1, dice);
    store.index(id + 1, id);
    store
}

/// A whole file in version 0, whose history is one list of maps.
pub fn version_0(events: &[Vec<(String, Term)>], dice: Dice) -> Store {
    let mut store = Store::new(0);
    let mut stream = Stream::default();
    stream.out.push(0xED);
    for members in events {
        stream.map(members, dice);
    }
    stream.out.push(0xFD);
    store.block(1, FRESSIAN, &stream.out);
    let results = [(String::from("valid?"), Term::Plain(Value::Bool(true)))];
    let mut some = Stream {
        out: vec![0; 4],
        ..Stream::default()
    };
    some.map(&results, dice);
    store.block(2, MAP, &some.out);
    store.test(3, 1, dice);
    store.index(4, 3);
    store
}

/// Damages some bytes, without updating the checksums.
pub fn spoilt(bytes: &mut Vec<u8>, dice: Dice) -> &'static str {
    let n = dice(bytes.len() as u64) as usize;
    match dice(4) {
        0 => {
            bytes.truncate(n);
            "file cut"
        }
        1 => {
            bytes.remove(n);
            "byte lost"
        }
        2 => {
            bytes.insert(n, dice(256) as u8);
            "byte added"
        }
        _ => {
            bytes[n] ^= 1 << dice(8);
            "bit flipped"
        }
    }
}
