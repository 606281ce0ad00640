//! Reads YAML by the rules of `sigs.k8s.io/yaml`, which etcd and kubectl both use.
//!
//! `granit_parser` handles the syntax. This module builds a tree from its events: the last duplicate
//! key wins, `<<` merges maps, and scalars have YAML 1.1 types. Aliases share their anchor's node, but
//! count against the limits at full size, so callers can walk and copy the tree freely.
//!
//! No library builds this tree as Go does. `serde_yaml` rejects duplicate keys and reads `yes` as text.
//! `serde_saphyr` loses a scalar's text, so `data-dir: 010` would name another directory. It also orders
//! `<<` differently, refuses `0X3E8`, and reads past the first document. Correcting that takes more code than this.

mod scalar;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::rc::Rc;

use granit_parser::{ErrorKind, Event, Parser, StrInput};
pub use scalar::Scalar;

const MIB: usize = 1 << 20;
/// Maximum size of a file, and of its scalars after alias expansion. Kubernetes limits requests to the same.
const BYTES_MAX: usize = 3 * MIB;
/// The limit with which to [read](crate::text::read) a YAML file.
pub const FILE_BYTES_MAX: u64 = BYTES_MAX as u64;
/// Maximum nesting of maps and lists after alias expansion.
const DEPTH_MAX: usize = 128;
/// Maximum number of keys and values in a file after alias expansion.
const NODES_MAX: usize = 100_000;

pub type Map = BTreeMap<Rc<str>, Node>;

/// A YAML value. Cloning is cheap.
#[derive(Clone, Debug)]
pub enum Node {
    Scalar(Rc<Scalar>),
    List(Rc<[Node]>),
    Map(Rc<Map>),
}

impl Node {
    pub fn is_null(&self) -> bool {
        matches!(self, Node::Scalar(scalar) if scalar.value.is_null())
    }

    /// Returns a scalar as written, whatever its type.
    pub fn text(&self) -> Option<&str> {
        match self {
            Node::Scalar(scalar) => Some(&scalar.text),
            _ => None,
        }
    }

    pub fn get(&self, key: &str) -> Option<&Node> {
        match self {
            Node::Map(map) => map.get(key),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("line {line}: {problem}")]
    Syntax { line: usize, problem: String },
    #[error("the file exceeds the limit of {} MiB", BYTES_MAX / MIB)]
    TooLarge,
    #[error("line {line}: nesting exceeds the limit of {DEPTH_MAX} levels")]
    TooDeep { line: usize },
    #[error(
        "line {line}: with aliases expanded, the file exceeds the limit of {NODES_MAX} keys and values or {} MiB",
        BYTES_MAX / MIB
    )]
    TooComplex { line: usize },
}

/// Parses the documents of `text` one at a time. The iterator ends after the first error.
pub fn documents(text: &str) -> impl Iterator<Item = Result<Node, Error>> {
    let options = granit_parser::options! {
        emit_comments: false,
        block_scalar_eof_without_line_feed: true,
    };
    let parser = Parser::new_from_str_with_options(text, options);
    let mut loader = Some(Loader { parser, anchors: BTreeMap::new(), line: 1, nodes: 0, bytes: 0 });
    let checked = check_text(text);
    std::iter::from_fn(move || {
        let mut active = loader.take()?;
        let document = checked.clone().and_then(|()| active.read_document());
        loader = matches!(document, Ok(Some(_))).then_some(active);
        document.map_err(|error| mention_no_break_space(error, text)).transpose()
    })
}

fn check_text(text: &str) -> Result<(), Error> {
    if text.len() > BYTES_MAX {
        return Err(Error::TooLarge);
    }
    // UTF-16 without a byte order mark has a NUL in each ASCII character.
    match text.lines().position(|line| line.contains('\0')) {
        Some(index) => Err(Error::Syntax {
            line: index + 1,
            problem: "not UTF-8 text; save the file as UTF-8".to_owned(),
        }),
        None => Ok(()),
    }
}

/// Text pasted from a web page often has no-break spaces, which look like spaces but separate nothing.
fn mention_no_break_space(mut error: Error, text: &str) -> Error {
    if let Error::Syntax { line, problem } = &mut error
        && let Some(at) = text.lines().take(*line).position(|line| line.contains('\u{a0}'))
    {
        problem.push_str(&format!("; replace the no-break space (U+00A0) in line {} with a space", at + 1));
    }
    error
}

/// A node with its size after alias expansion.
#[derive(Clone)]
struct Subtree {
    node: Node,
    height: usize,
    nodes: usize,
    bytes: usize,
}

struct Loader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    anchors: BTreeMap<usize, Subtree>,
    line: usize,
    /// Running totals over all documents.
    nodes: usize,
    bytes: usize,
}

impl<'a> Loader<'a> {
    fn read_document(&mut self) -> Result<Option<Node>, Error> {
        let Some(root) = self.read_node(0)? else { return Ok(None) };
        // The parser reports stray text after the root node in place of the document's end.
        self.next_event()?;
        Ok(Some(root.node))
    }

    fn next_event(&mut self) -> Result<Event<'a>, Error> {
        for parsed in self.parser.by_ref() {
            let (event, span) = parsed.map_err(|error| match (error.kind(), error.marker().line()) {
                (ErrorKind::RecursionLimitExceeded, line) => Error::TooDeep { line },
                (_, line) => Error::Syntax { line, problem: error.info() },
            })?;
            self.line = span.start.line();
            if !matches!(event, Event::StreamStart | Event::DocumentStart(..)) {
                return Ok(event);
            }
        }
        Ok(Event::StreamEnd)
    }

    /// Reads a node inside `depth` collections. Returns `None` at the end of the collection or stream.
    fn read_node(&mut self, depth: usize) -> Result<Option<Subtree>, Error> {
        let (nodes, bytes) = (self.nodes, self.bytes);
        let (anchor, (node, height)) = match self.next_event()? {
            Event::Alias(anchor) => {
                let target = self.anchors.get(&anchor).cloned();
                let target = target.ok_or_else(|| self.syntax_error("an anchor contains its own alias"))?;
                self.charge(depth + target.height, target.nodes, target.bytes)?;
                return Ok(Some(target));
            }
            Event::Scalar(text, style, anchor, tag) => {
                self.charge(depth, 1, text.len())?;
                let scalar = Scalar::new(&text, style, tag.as_deref());
                (anchor, (Node::Scalar(Rc::new(scalar.map_err(|problem| self.syntax_error(problem))?)), 0))
            }
            Event::SequenceStart(_, anchor, _) => (anchor, self.read_list(depth + 1)?),
            Event::MappingStart(_, anchor, _) => (anchor, self.read_map(depth + 1)?),
            _ => return Ok(None),
        };
        let subtree = Subtree { node, height, nodes: self.nodes - nodes, bytes: self.bytes - bytes };
        if anchor != 0 {
            self.anchors.insert(anchor, subtree.clone());
        }
        Ok(Some(subtree))
    }

    /// Returns the list and its height.
    fn read_list(&mut self, depth: usize) -> Result<(Node, usize), Error> {
        self.charge(depth, 1, 0)?;
        let (mut items, mut height) = (Vec::new(), 0);
        while let Some(item) = self.read_node(depth)? {
            height = height.max(item.height);
            items.push(item.node);
        }
        Ok((Node::List(items.into()), height + 1))
    }

    /// Returns the map and its height.
    fn read_map(&mut self, depth: usize) -> Result<(Node, usize), Error> {
        self.charge(depth, 1, 0)?;
        let (mut map, mut height) = (Map::new(), 0);
        while let Some(key) = self.read_node(depth)? {
            let Node::Scalar(key) = key.node else {
                return Err(self.syntax_error(
                    "a key cannot be a map or a list; check for an unrendered {{ template }}",
                ));
            };
            let value = self.read_node(depth)?.ok_or_else(|| self.syntax_error("a key has no value"))?;
            height = height.max(value.height);
            if key.is_merge_key() {
                self.merge(&value.node, &mut map)?;
            } else {
                map.insert(key.text.clone(), value.node);
            }
        }
        Ok((Node::Map(Rc::new(map)), height + 1))
    }

    /// Applies `<<: source`. As in Go, and unlike in the YAML specification, it overrides earlier keys.
    fn merge(&mut self, source: &Node, target: &mut Map) -> Result<(), Error> {
        let sources = match source {
            Node::List(items) => items,
            single => std::slice::from_ref(single),
        };
        for source in sources.iter().rev() {
            let Node::Map(map) = source else {
                return Err(self.syntax_error("the value of << must be a map or a list of maps"));
            };
            // Nested merges copy the same entries once per level.
            self.charge(0, map.len(), 0)?;
            target.extend(Map::clone(map));
        }
        Ok(())
    }

    fn charge(&mut self, depth: usize, nodes: usize, bytes: usize) -> Result<(), Error> {
        self.nodes += nodes;
        self.bytes += bytes;
        if depth > DEPTH_MAX {
            Err(Error::TooDeep { line: self.line })
        } else if self.nodes > NODES_MAX || self.bytes > BYTES_MAX {
            Err(Error::TooComplex { line: self.line })
        } else {
            Ok(())
        }
    }

    fn syntax_error(&self, problem: &str) -> Error {
        Error::Syntax { line: self.line, problem: problem.to_owned() }
    }
}
