//! Tests the reader of Jepsen's store file with every kind of value, and with invalid input.

#[path = "../../../tests/integration/store/mod.rs"]
mod writer;

use std::io::Write;

use fencepost_history::{Event, Reader, Reading, Value, read_bytes};

use self::writer::{FRESSIAN, MAP, STREAM, Store, Stream, Term, VECTOR};

fn text(s: &str) -> Term {
    Term::Plain(Value::Str(s.into()))
}

fn word(s: &str) -> Term {
    Term::Keyword(s.to_owned())
}

fn int(i: i128) -> Term {
    Term::Plain(Value::Int(i))
}

fn list(items: Vec<Term>) -> Term {
    let mut s = Stream::default();
    s.out.push(0xED);
    for i in &items {
        s.term(i, &mut |_| 1);
    }
    s.out.push(0xFD);
    Term::Raw(s.out)
}

fn raw(bytes: &[u8]) -> Term {
    Term::Raw(bytes.to_vec())
}

fn members(n: i128, process: Term, kind: &str, value: Term) -> Vec<(String, Term)> {
    [
        ("index", int(n)),
        ("time", int(n * 1_000_000_007)),
        ("process", process),
        ("type", word(kind)),
        ("f", word("txn")),
        ("value", value),
        ("error", word("a/b")),
    ]
    .map(|(k, v)| (k.to_owned(), v))
    .to_vec()
}

/// A file with one event that has this value, in both versions of the format.
fn with_value(value: &Term) -> [Vec<u8>; 2] {
    let events = [members(0, int(3), "invoke", value.clone())];
    [
        writer::version_0(&events, &mut |_| 1).out,
        writer::version_1(&events, &mut |_| 1).out,
    ]
}

fn read(bytes: Vec<u8>) -> Result<Vec<Event>, String> {
    read_bytes(bytes)
        .map(|h| h.events)
        .map_err(|e| e.to_string())
}

#[test]
fn values_are_those_of_the_printed_form() {
    let set = |n: &'static str| Term::Tagged(n, vec![list(vec![int(1), text("a")])]);
    let mut cases = vec![
        (text("é€😀\0"), "\"é€😀\\u0000\"".to_owned()),
        (
            text(&"long ".repeat(50_000)),
            format!("{:?}", "long ".repeat(50_000)),
        ),
        (word("a.b/c"), ":a.b/c".into()),
        (raw(&[0xC9, 0xF7, 0xDB, b's']), "s".into()),
        (raw(&[0xF9, 0x3D, 0xCC, 0xCC, 0xCD]), "0.1".into()),
        (Term::Plain(Value::Float(-2.5e300)), "-2.5e300".into()),
        (Term::Plain(Value::Float(f64::NAN)), "##NaN".into()),
        (
            Term::Plain(Value::Float(f64::NEG_INFINITY)),
            "##-Inf".into(),
        ),
        (raw(&[0xC7, 0xD1, 0x7B, 0x02]), "1.23M".into()),
        (Term::Tagged("ratio", vec![int(1), int(3)]), "1/3".into()),
        (Term::Tagged("char", vec![int(99)]), "\\c".into()),
        (Term::Tagged("byte", vec![int(-7)]), "-7".into()),
        (set("persistent-hash-set"), "#{1 \"a\"}".into()),
        (set("persistent-sorted-set"), "#{1 \"a\"}".into()),
        (Term::Plain(Value::Set(Vec::new())), "#{}".into()),
        (Term::Tagged("vec", vec![list(vec![int(1)])]), "[1]".into()),
        (
            Term::Tagged("map-entry", vec![word("k"), int(1)]),
            "[:k 1]".into(),
        ),
        (
            Term::Tagged("instant", vec![text("2024-01-01T00:00:00Z")]),
            "#inst \"2024-01-01T00:00:00Z\"".into(),
        ),
        (raw(&[0xB0, 0x02, 0x05, 0xFF]), "[5 -1]".into()),
        (
            raw(&[0xC0, 0xE8, 0x07, 0xF5, 0xDB, b'x', 0xF6]),
            "{7 true \"x\" false}".into(),
        ),
        (
            raw(&[&[0xC3, 0xD9, 16][..], &[0xAB; 16]].concat()),
            "#uuid \"abababab-abab-abab-abab-abababababab\"".into(),
        ),
        (raw(&[0xD2, 0x0A, 0xFF]), "\"0x0aff\"".into()),
    ];
    let sizes = [
        5, 6, 7, 12, 13, 19, 20, 25, 26, 33, 34, 41, 42, 49, 50, 62, 63, 64, 90, 126,
    ];
    for bits in sizes {
        for i in [
            1i128 << bits,
            (1 << bits) - 1,
            -(1 << bits),
            -(1 << bits) - 1,
        ] {
            cases.push((int(i), i.to_string()));
        }
    }
    for (term, edn) in cases {
        let want = format!(
            "{{:index 0 :time 0 :process 3 :type :invoke :f :txn :value {edn} :error :a/b}}"
        );
        let want = read(want.into_bytes()).unwrap();
        for bytes in with_value(&term) {
            assert_eq!(read(bytes), Ok(want.clone()), "{edn}");
        }
    }
}

/// A file whose history is one stream of these bytes.
fn of_stream(bytes: &[u8]) -> Store {
    let mut s = Store::new(1);
    s.block(1, STREAM, bytes);
    s.test(2, 1, &mut |_| 1);
    s.index(3, 2);
    s
}

#[test]
fn what_is_not_known_or_damaged_is_refused_where_it_stands() {
    let events: Vec<_> = (0..30)
        .map(|n| members(n, int(n), "invoke", int(n)))
        .collect();
    let good = || writer::version_1(&events, &mut |n| n / 2);
    assert_eq!(read(good().out).unwrap().len(), 30);
    let with = |f: &dyn Fn(&mut Store)| {
        let mut s = good();
        f(&mut s);
        s.out
    };
    let vector = |count: u64, parts: &[(u64, u32)]| {
        let mut data = count.to_be_bytes().to_vec();
        for (first, id) in parts {
            data.extend(first.to_be_bytes());
            data.extend(id.to_be_bytes());
        }
        with(&|s| {
            s.block(1, VECTOR, &data);
            s.index(90, 2);
        })
    };
    let value = |bytes: &[u8]| with_value(&raw(bytes))[1].clone();
    let mut wrong_sum = good();
    let last = wrong_sum.blocks.iter().find(|(id, _)| *id == 5).unwrap().1 as usize;
    wrong_sum.out[last + 40] ^= 1;
    let deep: Vec<u8> = [0xE5u8; 100_000].to_vec();
    let twice = |s: &mut Store| {
        s.blocks.push(s.blocks[0]);
        s.index(91, 2);
    };
    for (bytes, says) in [
        (
            good().out[..12].to_vec(),
            "byte 10: a value extends past the end of its block",
        ),
        (with(&|s| s.out[9] = 2), "version 2"),
        (with(&|s| s.out[10..18].fill(0)), "no index was written"),
        (with(&|s| s.out[10..18].fill(0x7f)), "the file has none"),
        (
            with(&|s| s.out.truncate(s.out.len() - 1)),
            "does not fit the file",
        ),
        (wrong_sum.out, "checksum"),
        (
            with(&|s| {
                s.block(1, 9, &[]);
                s.index(90, 2);
            }),
            "a block of kind 9 has no events",
        ),
        (
            with(&|s| {
                s.block(1, MAP, &[0; 4]);
                s.index(90, 2);
            }),
            "a block of kind 3 has no events",
        ),
        (with(&|s| s.index(90, 66)), "block 66 is not in the index"),
        (with(&twice), "in the index twice"),
        (vector(30, &[(0, 3)]), "declares 30 events"),
        (vector(5, &[(0, 3), (4, 5)]), "a chunk begins at event 4"),
        (vector(5, &[(0, 44)]), "block 44 is not in the index"),
        (vector(0, &[(0, 1)]), "vectors nested too deeply"),
        (of_stream(&[0xE4]).out, "expected a map"),
        (of_stream(&[0xC0]).out, "extends past the end of its block"),
        (value(&[0xCE]), "unknown code 0xce"),
        (value(&[0xC2]), "unknown code 0xc2"),
        (value(&[0x95]), "no shared value has number 21"),
        (value(&[0xAF]), "no tag has number 15"),
        (value(&[0xEF, 0xDB, b'q', 0x01, 0x01]), "unknown tag `q`"),
        (value(&[0xCD, 0xE5, 0x87]), "no shared value has number 7"),
        (value(&[0xDB, 0xFF]), "not UTF-8"),
        (
            value(&[0xE3, 0x7F, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]),
            "longer than its block",
        ),
        (value(&[0xEC, 0x7B, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]), "byte"),
        (value(&deep), "nested too deeply"),
        (
            value(&[
                0xC6, 0xD9, 20, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
            ]),
            "does not fit in 128 bits",
        ),
        (value(&[0xC0, 0xE5, 0x01]), "a key with no value"),
    ] {
        let why = read(bytes).unwrap_err();
        assert!(
            why.contains(says) && why.contains("byte "),
            "{why}; not {says}"
        );
    }
    // A file without a history reads as empty.
    let mut empty = Store::new(1);
    empty.block(1, FRESSIAN, &[0xF7]);
    empty.test(2, 1, &mut |_| 1);
    empty.index(3, 2);
    assert_eq!(read(empty.out.clone()), Ok(Vec::new()));
    empty.out.extend([0; 40]);
    let h = read_bytes(empty.out).unwrap();
    assert!(
        h.warnings[0].what.contains("are not indexed"),
        "{:?}",
        h.warnings
    );
}

/// A value that expands greatly in memory is rejected at the size limit of one value.
#[test]
fn memory_is_bounded() {
    let file = |bytes: &[u8]| {
        let mut f = tempfile();
        f.write_all(bytes).unwrap();
        std::io::Seek::rewind(&mut f).unwrap();
        f
    };
    let reading = Reading {
        longest: 1 << 20,
        ..Reading::default()
    };
    // A cached list, then a cached list of references to it, and so on.
    let mut bomb = vec![0xED, 0xCD, 0xE4 + 7, 1, 2, 3, 4, 5, 6, 7];
    for n in 0..20u8 {
        bomb.extend([0xCD, 0xE4 + 7]);
        bomb.extend([0x80 + n; 7]);
    }
    bomb.push(0xFD);
    let [_, bomb] = with_value(&Term::Raw(bomb));
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(b"JEPSEN").unwrap();
    packed.write_all(&vec![0; 2 << 20]).unwrap();
    for (bytes, says) in [
        (bomb, "takes more than 1048576 bytes"),
        (packed.finish().unwrap(), "decompress it into a file"),
    ] {
        let read = Reader::of_file(file(&bytes), "f", &reading)
            .and_then(|r| r.collect::<Result<Vec<_>, _>>())
            .map_err(|e| e.to_string());
        let why = read.unwrap_err();
        assert!(why.contains(says), "{why}");
    }
}

fn tempfile() -> std::fs::File {
    static N: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
    let n = N.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    let path = std::env::temp_dir().join(format!("fencepost-store-{}-{n}", std::process::id()));
    let file = std::fs::File::create_new(&path).unwrap();
    let both = std::fs::File::options()
        .read(true)
        .write(true)
        .open(&path)
        .unwrap();
    std::fs::remove_file(path).unwrap();
    drop(file);
    both
}

/// Damage with valid checksums reaches every part of the reader, which must never panic.
#[test]
fn damage_behind_right_checksums_never_panics() {
    let mut seed = 7u64;
    let mut dice = move |n: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % n.max(1)
    };
    let rich = list(vec![
        word("a/b"),
        text("some text that is long"),
        Term::Plain(Value::Float(0.3)),
        Term::Tagged("map-entry", vec![int(1 << 40), int(-1 << 70)]),
        Term::Tagged("persistent-hash-set", vec![list(vec![int(1)])]),
    ]);
    let events: Vec<_> = (0..12)
        .map(|n| members(n, int(n), "invoke", rich.clone()))
        .collect();
    let (mut fine, mut refused) = (0, 0);
    let rounds = fencepost_testkit::cases(3_000);
    for round in 0..rounds {
        let mut s = match round % 2 {
            0 => writer::version_0(&events, &mut dice),
            _ => writer::version_1(&events, &mut dice),
        };
        let at = s.blocks[dice(s.blocks.len() as u64) as usize].1 as usize;
        let length = u64::from_be_bytes(s.out[at..at + 8].try_into().unwrap()) as usize;
        for _ in 0..=dice(3) {
            let n = at + 12 + dice(length as u64 - 12) as usize;
            s.out[n] = match dice(3) {
                0 => dice(256) as u8,
                1 => s.out[n].wrapping_add(1),
                _ => 0xC0 + dice(64) as u8,
            };
        }
        s.seal(at);
        match read(s.out) {
            Ok(_) => fine += 1,
            Err(why) => {
                assert!(why.starts_with("line ") || why.contains("index"), "{why}");
                refused += 1;
            }
        }
    }
    assert!(
        fine > rounds / 30 && refused > rounds / 3,
        "{fine}, {refused}"
    );
}
