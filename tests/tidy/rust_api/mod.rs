//! The examples of docs/clients/rust.md compile.

#[expect(dead_code, reason = "only compiled")]
mod errors;
#[expect(dead_code, reason = "only compiled")]
mod example;
#[expect(dead_code, reason = "only compiled")]
mod list_and_watch;

#[test]
fn the_manual_shows_the_example_that_compiles() {
    let page = std::fs::read_to_string(crate::source::root().join("docs/clients/rust.md")).unwrap();
    for file in [include_str!("example.rs"), include_str!("errors.rs"), include_str!("list_and_watch.rs")] {
        let (_, example) = file.split_once("\n\n").expect("the file has a header");
        assert!(page.contains(example), "docs/clients/rust.md must show:\n{example}");
    }
}
