//! Scalar types, merge keys, encodings and limits.

use serde_json::{Value, json};

use super::*;

fn to_json(node: &Node) -> Value {
    match node {
        Node::Scalar(scalar) => scalar.value.clone(),
        Node::List(items) => items.iter().map(to_json).collect(),
        Node::Map(map) => map.iter().map(|(key, value)| (key.to_string(), to_json(value))).collect(),
    }
}

fn parse(text: &str) -> Result<Vec<Value>, Error> {
    documents(text).map(|document| document.map(|node| to_json(&node))).collect()
}

#[test]
fn values_are_read_as_in_go() {
    for (text, expected) in [
        ("[1_000, 1e3, 1000.0, 1.e+03, +1000, 0x3E8, 01750, 0o1750, !!int '1000']", json!(vec![1000; 9])),
        ("[-0b11, 09, .5, 18446744073709551615, 1e30]", json!([-3, 9, 0.5, u64::MAX, 1e30])),
        ("[y, On, NO, yEs, 'yes', !!str 1, ~]", json!([true, true, false, "yEs", "yes", "1", null])),
        ("[1:30, 2024-01-02, _1, -inf, 1.2.3]", json!(["1:30", "2024-01-02", "_1", "-inf", "1.2.3"])),
        (r#"["\ud83d\ude00\/", !!binary aGk=]"#, json!(["\u{1f600}/", "hi"])),
        ("\u{feff}a: 1\r\na:\t2\r\nb:\r\n", json!({"a": 2, "b": null})),
        ("{\n\t\"a\":1\n}", json!({"a": 1})),
        ("a: [\n1,\n]\nb: |\n  x", json!({"a": [1], "b": "x"})),
        ("[&m {a: 1, b: 1}, {a: 2, <<: *m, b: 2}]", json!([{"a": 1, "b": 1}, {"a": 1, "b": 2}])),
        ("{<<: [{a: 1}, {a: 2, b: 2}], '<<': 3}", json!({"a": 1, "b": 2, "<<": 3})),
    ] {
        assert_eq!(parse(text), Ok(vec![expected]), "{text}");
    }
    assert_eq!(parse("# nothing"), Ok(vec![]));
    assert_eq!(parse("---\n1\n---\n"), Ok(vec![json!(1), Value::Null]));
}

#[test]
fn syntax_errors_name_the_line() {
    for text in ["\na: &a [*a]", "\na: *b", "\n<<: 1", "\na: {{ b }}", "{a: 1}\nb: 2", "\na: !!binary '?'"] {
        assert!(matches!(parse(text), Err(Error::Syntax { line: 2, .. })), "{text}: {:?}", parse(text));
    }
}

#[test]
fn no_break_space_is_named() {
    let error = parse("a:\u{a0}1\nb: 2").expect_err("invalid").to_string();
    assert!(error.contains("(U+00A0) in line 1"), "{error}");
}

#[test]
fn limits_apply_after_alias_expansion() {
    let nest = |depth, inner: &str| format!("{}{inner}{}", "[".repeat(depth), "]".repeat(depth));
    let list = |count, item: &str| nest(1, &format!("{item},").repeat(count));
    let alias = |anchor: String, uses: String| format!("[&a {anchor}, {uses}]");
    assert!(parse(&nest(DEPTH_MAX, "x")).is_ok());
    assert!(parse(&list(NODES_MAX - 1, "x")).is_ok());
    for text in [
        nest(DEPTH_MAX + 1, ""),
        nest(50_000, ""),
        "- ".repeat(50_000),
        alias(nest(100, ""), nest(100, "*a")),
    ] {
        assert_eq!(parse(&text), Err(Error::TooDeep { line: 1 }));
    }
    for text in [
        list(NODES_MAX, "x"),
        alias(list(1000, "x"), list(1000, "*a")),
        alias("x".repeat(4000), list(1000, "*a")),
    ] {
        assert_eq!(parse(&text), Err(Error::TooComplex { line: 1 }));
    }
    assert_eq!(parse(&"#".repeat(BYTES_MAX + 1)), Err(Error::TooLarge));
}

#[test]
fn a_nul_does_not_end_the_text() {
    let error = parse("a: 1\n\0b: 2").unwrap_err();
    assert_eq!(error.to_string(), "line 2: not UTF-8 text; save the file as UTF-8");
}
