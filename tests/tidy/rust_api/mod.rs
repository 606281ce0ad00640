//! The `kvorum::` paths: the released ones still compile, and so does the manual's example.

#[expect(dead_code, reason = "only compiled")]
mod example;
mod released;

#[test]
fn the_manual_shows_the_example_that_compiles() {
    let (_, example) = include_str!("example.rs").split_once("\n\n").expect("the file has a header");
    let page = std::fs::read_to_string(crate::source::root().join("docs/reference/rust-api.md")).unwrap();
    assert!(page.contains(example), "docs/reference/rust-api.md must show:\n{example}");
}
