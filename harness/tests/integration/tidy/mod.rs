//! Helpers that parse Rust source for the tests in `architecture.rs`. This file measures the length
//! of each function, and its submodules find the imports between files.

mod imports;
pub mod modules;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// The name, first line and length in lines of every function, including those in macros.
pub fn functions(source: &str) -> Vec<(String, usize, usize)> {
    functions_in(source.parse().unwrap())
}

fn functions_in(stream: TokenStream) -> Vec<(String, usize, usize)> {
    let tokens: Vec<TokenTree> = stream.into_iter().collect();
    let ends_function = |token: &&TokenTree| match token {
        TokenTree::Group(body) => body.delimiter() == Delimiter::Brace,
        TokenTree::Punct(punct) => punct.as_char() == ';',
        _ => false,
    };
    let mut found = Vec::new();
    for at in 0..tokens.len() {
        match &tokens[at..] {
            [TokenTree::Group(group), ..] => found.extend(functions_in(group.stream())),
            [TokenTree::Ident(keyword), TokenTree::Ident(name), rest @ ..] if keyword == "fn" => {
                let first = keyword.span().start().line;
                let end = rest.iter().find(ends_function);
                let last = end.map_or(first, |end| end.span().end().line);
                found.push((name.to_string(), first, last - first + 1));
            }
            _ => {}
        }
    }
    found
}

#[test]
fn functions_are_measured() {
    let source = "fn a(x: [u8; 2]) {\n  b(\"fn x {\"); // }\n}\nm! {\n  fn t() {}\n}\nfn c();\n";
    let expected = [("a".into(), 1, 3), ("t".into(), 5, 1), ("c".into(), 7, 1)];
    assert_eq!(functions(source), expected);
}
