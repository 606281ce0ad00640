use super::write::PAGE_BYTES;
use super::*;
use crate::Error;

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

fn rows(count: u32, value_bytes: usize) -> Rows {
    (0..count).map(|n| (n.to_be_bytes().to_vec(), vec![n as u8; value_bytes])).collect()
}

fn write(rows: &Rows) -> Vec<u8> {
    let contents = |writer: &mut Writer<'_>| {
        rows.iter().try_for_each(|(key, value)| writer.put(key, value))?;
        writer.finish_bucket("rows")
    };
    let (layout, mut file) = (Layout::measure(&contents).unwrap(), Vec::new());
    layout.write(&mut file, &contents).unwrap();
    assert_eq!(file.len() as u64, layout.size());
    file
}

fn read(file: &[u8]) -> Result<Rows, Error> {
    let (mut database, mut rows) = (Database::open(&file, &|_, _| {})?, Vec::new());
    for bucket in database.buckets()?.into_values() {
        database.scan(bucket, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            Ok(())
        })?;
    }
    Ok(rows)
}

fn branches(file: &[u8]) -> impl Iterator<Item = Header> {
    file.chunks(PAGE_BYTES).filter_map(Header::decode).filter(|header| header.kind == BRANCH_PAGE)
}

#[test]
fn trees_of_every_shape_round_trip_and_have_no_branch_with_one_child() {
    for (count, value_bytes) in (0..100).map(|count| (count, 9000)).chain([(5000, 0), (3, 100_000)]) {
        let rows = rows(count, value_bytes);
        let file = write(&rows);
        assert!(read(&file).unwrap() == rows, "{count} rows");
        assert!(branches(&file).all(|branch| branch.count >= 2), "{count} rows");
    }
}

#[test]
fn lengths_alone_give_the_size_of_the_file() {
    for (count, value_bytes) in [(0, 0), (5000, 0), (500, 300), (50, 9000), (3, 100_000)] {
        let rows = rows(count, value_bytes);
        let layout = Layout::measure(&|writer| {
            rows.iter().try_for_each(|(key, value)| writer.put_blank(key, value.len()))?;
            writer.finish_bucket("rows")
        });
        assert_eq!(layout.unwrap().size(), write(&rows).len() as u64, "{count} rows");
    }
}

#[test]
fn structural_damage_is_reported() {
    let file = write(&rows(3, 9000));
    let branch = branches(&file).next().unwrap().id;
    let (leaf, first_child) = (2 * PAGE_BYTES, branch as usize * PAGE_BYTES + HEADER_BYTES + 8);
    let cases: [(usize, &[u8], &str); 10] = [
        (HEADER_BYTES, b"text", "not an etcd snapshot"),
        (PAGE_BYTES + 40, &[1], "page 1 is not a valid meta page"),
        (first_child, &branch.to_le_bytes(), "is referenced twice"),
        (first_child, &[0xff; 8], "is out of bounds"),
        (leaf, &[9], "page 2 has the wrong ID"),
        (leaf + 10, &[0xff; 2], "page 2 is malformed"),
        (leaf + 12, &[0xff; 4], "is referenced twice"),
        (leaf + HEADER_BYTES, &[1], "unexpected flags"),
        (leaf + HEADER_BYTES + 12, &[0xff; 4], "page 2 is malformed"),
        (leaf + HEADER_BYTES + ELEMENT_BYTES, &[1], "out of order"),
    ];
    for (offset, bytes, expected) in cases {
        let mut file = file.clone();
        file[offset..][..bytes.len()].copy_from_slice(bytes);
        let error = read(&file).unwrap_err().to_string();
        assert!(error.contains(expected), "offset {offset}: {error}");
    }
    for length in [0, 100, PAGE_BYTES, file.len() - 1] {
        assert!(matches!(read(&file[..length]), Err(Error::Truncated { .. })), "{length}");
    }
}

#[test]
fn a_long_chain_of_branches_is_rejected() {
    let mut file = Vec::new();
    for id in 0..100 {
        Header { id, kind: BRANCH_PAGE, count: 1, overflow: 0 }.encode(&mut file);
        if id < FIRST_DATA_PAGE {
            Meta { page_bytes: 512, root: 2, pages: 100, transaction: id }.encode(&mut file);
        } else {
            file.extend([16, 1, id as u32 + 1, 0].map(u32::to_le_bytes).as_flattened());
        }
        file.resize((id as usize + 1) * 512, 0);
    }
    assert!(read(&file).unwrap_err().to_string().contains("nested too deeply"));
}
