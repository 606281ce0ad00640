//! Sends requests in every encoding through the filter, and checks what h2 makes of them.

use futures::FutureExt;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use tokio::io::AsyncWriteExt;

use super::hpack::write_integer;
use super::*;

const HEADER_BYTES_MAX: u32 = 64 << 10;
const DATA: u8 = 0;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const VALID: &[&str] = &["a:2379", "b", "[::1]:2379", "user@etcd.example.com:2379"];
const INVALID: &[&str] =
    &["", "#initially=[a:1;b:2]", "/run/etcd.sock", "run%2Fetcd.sock", "a:1,b:2", "::1:2379", "bücher:1"];

#[derive(Clone, Debug)]
struct Request {
    authority: Vec<u8>,
    /// The place of the authority among the pseudo-headers.
    position: usize,
    metadata: Vec<String>,
    styles: Vec<Style>,
    table_bytes: Option<usize>,
    padding: Option<u8>,
    has_priority: bool,
    continuations: Vec<Index>,
    body: Option<Vec<u8>>,
}

/// The choices that an encoder has for one field.
#[derive(Clone, Copy, Debug)]
struct Style {
    finds_field: bool,
    finds_name: bool,
    is_huffman: bool,
    /// With indexing, without indexing, or never indexed.
    pattern: u8,
}

prop_compose! {
    fn style()(flags in any::<[bool; 3]>(), pattern in select(&[0x40u8, 0x40, 0x00, 0x10][..])) -> Style {
        Style { finds_field: flags[0], finds_name: flags[1], is_huffman: flags[2], pattern }
    }
}

prop_compose! {
    fn request(authority: BoxedStrategy<Vec<u8>>)(
        authority in authority,
        position in 0..4usize,
        lengths in vec(prop_oneof![100 => 0..30usize, 2 => 100..3000usize], 0..10),
        is_large in prop::bool::weighted(0.01),
        styles in vec(style(), 5),
        table_bytes in prop::option::weighted(0.05, prop_oneof![0..300usize, Just(4096)]),
        padding in any::<Option<u8>>(),
        has_priority in any::<bool>(),
        continuations in vec(any::<Index>(), 0..3),
        body in prop::option::of(vec(any::<u8>(), 0..20)),
    ) -> Request {
        let lengths = lengths.into_iter().chain(is_large.then_some(20_000));
        let metadata = lengths.map(|length| "x".repeat(length)).collect();
        Request { authority, position, metadata, styles, table_bytes, padding, has_priority, continuations, body }
    }
}

fn one_of(values: &'static [&str]) -> BoxedStrategy<Vec<u8>> {
    select(values).prop_map(Vec::from).boxed()
}

fn any_authority() -> BoxedStrategy<Vec<u8>> {
    let random = vec(prop_oneof![0x20..0x7fu8, 0x80..=0xffu8], 0..8);
    prop_oneof![20 => one_of(VALID), 40 => one_of(INVALID), 20 => random, 1 => Just(vec![b'/'; 5000])].boxed()
}

struct Encoder {
    table: VecDeque<(&'static str, Vec<u8>)>,
    table_bytes: usize,
}

impl Encoder {
    fn encode_block(&mut self, request: &Request) -> Vec<u8> {
        let mut block = Vec::new();
        if let Some(bytes) = request.table_bytes {
            write_integer(&mut block, 0x20, 0x1f, bytes);
            self.table_bytes = bytes;
            self.evict();
        }
        let mut fields = vec![(":method", &b"POST"[..]), (":scheme", b"http"), (":path", b"/Put")];
        fields.insert(request.position, (":authority", &request.authority));
        fields.extend(request.metadata.iter().map(|value| ("m", value.as_bytes())));
        for ((name, value), style) in fields.into_iter().zip(request.styles.iter().cycle()) {
            self.encode_field(&mut block, name, value, *style);
        }
        block
    }

    fn encode_field(&mut self, block: &mut Vec<u8>, name: &'static str, value: &[u8], style: Style) {
        // The oldest match comes first, because it is the most sensitive to renumbering and eviction.
        let dynamic =
            self.table.iter().enumerate().rev().map(|(age, entry)| (62 + age, entry.0, &entry.1[..]));
        let named = dynamic.chain([(1, ":authority", &b""[..])]).filter(|entry| entry.1 == name);
        if let Some((index, ..)) = named.clone().find(|entry| style.finds_field && entry.2 == value) {
            return write_integer(block, 0x80, 0x7f, index);
        }
        let index = named.map(|entry| entry.0).find(|_| style.finds_name).unwrap_or(0);
        write_integer(block, style.pattern, if style.pattern == 0x40 { 0x3f } else { 0x0f }, index);
        for text in (index == 0).then_some(name.as_bytes()).into_iter().chain([value]) {
            let mut bytes = Vec::new();
            match style.is_huffman {
                true => httlib_huffman::encode(text, &mut bytes).unwrap(),
                false => bytes.extend(text),
            }
            write_integer(block, u8::from(style.is_huffman) << 7, 0x7f, bytes.len());
            block.extend(bytes);
        }
        if style.pattern == 0x40 {
            self.table.push_front((name, value.to_vec()));
            self.evict();
        }
    }

    fn evict(&mut self) {
        while self.table.iter().map(|(name, value)| 32 + name.len() + value.len()).sum::<usize>()
            > self.table_bytes
        {
            self.table.pop_back();
        }
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    FrameHeader { length: payload.len(), kind, flags, stream }.encode(&mut frame);
    frame.extend(payload);
    frame
}

fn encode_connection(requests: &[Request]) -> Vec<u8> {
    let mut encoder = Encoder { table: VecDeque::new(), table_bytes: 4096 };
    let mut sent = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
    for (stream, request) in (1..).step_by(2).zip(requests) {
        let block = encoder.encode_block(request);
        let cuts = request.continuations.iter().map(|cut| cut.index(block.len() + 1));
        let mut cuts: Vec<_> = cuts.chain((0..block.len()).step_by(16_000)).chain([block.len()]).collect();
        cuts.sort_unstable();
        for (number, range) in cuts.windows(2).enumerate() {
            let mut payload = block[range[0]..range[1]].to_vec();
            let mut flags = if number + 2 == cuts.len() { END_HEADERS } else { 0 };
            if number > 0 {
                sent.extend(frame(CONTINUATION, flags, stream, &payload));
                continue;
            }
            if request.has_priority {
                flags |= PRIORITY;
                payload.splice(..0, [0, 0, 0, 0, 0x81]);
            }
            if let Some(padding) = request.padding {
                flags |= PADDED;
                payload = [vec![padding], payload, vec![0; padding.into()]].concat();
            }
            if request.body.is_none() {
                flags |= END_STREAM;
            }
            sent.extend(frame(HEADERS, flags, stream, &payload));
        }
        sent.extend(request.body.iter().flat_map(|body| frame(DATA, END_STREAM, stream, body)));
    }
    sent
}

/// Filters `input` in reads of the given sizes, which repeat.
fn filter(mut input: &[u8], reads: &[usize]) -> io::Result<Vec<u8>> {
    let mut filter = AuthorityFilter::new(HEADER_BYTES_MAX);
    let mut output = Vec::new();
    for &size in reads.iter().cycle() {
        if let Some(bytes) = filter.take_output(size) {
            assert!((1..=size).contains(&bytes.len()));
            output.extend_from_slice(&bytes);
        } else if input.is_empty() {
            break;
        } else {
            let read = input.split_off(..size.min(input.len())).unwrap();
            output.extend(&read[..filter.push(read)?]);
        }
    }
    Ok(output)
}

fn reads() -> impl Strategy<Value = Vec<usize>> {
    vec(prop_oneof![1..12usize, 1..500usize, Just(usize::MAX)], 1..4)
}

/// Returns the requests that h2 accepts from `input`.
#[tokio::main(flavor = "current_thread")]
async fn decode(input: &[u8]) -> Result<Vec<http::Request<h2::RecvStream>>, h2::Error> {
    let (mut client, server) = tokio::io::duplex(usize::MAX);
    client.write_all(input).await.unwrap();
    let mut server = h2::server::Builder::new()
        .max_header_list_size(HEADER_BYTES_MAX)
        .handshake::<_, Bytes>(server)
        .await?;
    let mut requests = Vec::new();
    // All input is available, so h2 is pending only when it has read everything.
    while let Some(Some(accepted)) = tokio::task::unconstrained(server.accept()).now_or_never() {
        requests.push(accepted?.0);
    }
    Ok(requests)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn valid_traffic_passes_unchanged(requests in vec(request(one_of(VALID)), 1..20), reads in reads()) {
        let sent = encode_connection(&requests);
        prop_assert!(filter(&sent, &reads)? == sent);
        prop_assert_eq!(AuthorityFilter::new(HEADER_BYTES_MAX).push(&sent)?, sent.len(), "the input was copied");
    }

    #[test]
    fn h2_receives_everything_but_an_invalid_authority(requests in vec(request(any_authority()), 1..50), reads in reads()) {
        let received = decode(&filter(&encode_connection(&requests), &reads)?)?;
        prop_assert_eq!(received.len(), requests.len());
        for (mut received, sent) in received.into_iter().zip(requests) {
            prop_assert_eq!(received.uri().authority().cloned(), sent.authority.try_into().ok());
            prop_assert_eq!((received.method().as_str(), received.uri().path()), ("POST", "/Put"));
            prop_assert_eq!(received.headers().values().cloned().collect::<Vec<_>>(), sent.metadata);
            let body = received.body_mut().data().now_or_never().unwrap().transpose()?;
            prop_assert_eq!(body.unwrap_or_default(), sent.body.unwrap_or_default());
        }
    }
}

#[test]
fn http1_passes_unchanged() {
    let sent =
        [b"POST / HTTP/1.1\r\n\r\n", PREFACE, &frame(HEADERS, END_HEADERS, 1, b"\x81"), b"\0"].concat();
    assert_eq!(filter(&sent, &[1]).unwrap(), sent);
}

#[test]
fn a_block_is_held_for_as_many_frames_as_h2_accepts() {
    let start = [PREFACE, &frame(SETTINGS, 0, 0, &[]), &frame(HEADERS, 0, 1, b"\x83\x86\x84\x81")].concat();
    let unfinished = |count| [start.clone(), frame(CONTINUATION, 0, 1, &[]).repeat(count)].concat();
    let longest = [unfinished(5), frame(CONTINUATION, END_HEADERS, 1, &[])].concat();
    assert_eq!(decode(&filter(&longest, &[7]).unwrap()).unwrap().len(), 1);
    let error = decode(&filter(&unfinished(6), &[7]).unwrap()).unwrap_err();
    assert_eq!(error.reason(), Some(h2::Reason::ENHANCE_YOUR_CALM));
}

#[test]
fn a_malformed_block_is_left_to_h2_unless_the_tables_differ() {
    let unfinished = frame(HEADERS, 0, 3, b"\x81");
    for malformed in [
        frame(HEADERS, END_HEADERS, 3, b"\x41\x01/\x41\x05a"),
        frame(HEADERS, END_HEADERS, 3, b"\x81\xff\x80\x80\x80\x80\x00"),
        frame(HEADERS, END_HEADERS, 3, b"\x01\x84\xff\xff\xff\xff"),
        frame(HEADERS, END_HEADERS | PADDED, 3, b"\x02\x81"),
        frame(HEADERS, END_HEADERS | PRIORITY, 3, b"\x81"),
        frame(HEADERS, END_HEADERS, 3, &[0x81; PAYLOAD_BYTES_MAX + 1])[..FRAME_HEADER_BYTES].to_vec(),
        [&unfinished[..], &frame(DATA, 0, 3, &[])].concat(),
        [&unfinished[..], &frame(CONTINUATION, END_HEADERS, 5, &[])].concat(),
    ] {
        let sent = [PREFACE, &malformed].concat();
        assert_eq!(filter(&sent, &[1]).unwrap(), sent);
        assert!(decode(&sent).is_err(), "{malformed:?}");
        let sent = [PREFACE, &frame(HEADERS, END_HEADERS, 1, b"\x41\x01/"), &malformed].concat();
        assert!(filter(&sent, &[1]).is_err(), "{malformed:?}");
    }
}
