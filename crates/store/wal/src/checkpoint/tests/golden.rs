//! Golden test: checkpoints are the files that releases wrote.

use super::*;
use beanpole_system::disk::replace_file;
use beanpole_testing::golden;

const INDEX: u64 = 42;

#[test]
fn a_checkpoint_is_the_file_that_releases_wrote() {
    let files = [
        ("empty", Vec::new()),
        ("of three records", vec![record(1, 8), record(2, 20), record(3, 9)]),
    ];
    golden::check(
        "crates/store/wal/src/golden/checkpoint.txt",
        &files,
        |records| {
            let disk = SimDisk::new();
            let bench = sim_bench(&disk);
            bench.make(INDEX, records).unwrap();
            disk.bytes(&bench.checkpoints.path(INDEX)).unwrap()
        },
        |bytes| {
            let disk = SimDisk::new();
            let bench = sim_bench(&disk);
            let path = bench.checkpoints.path(INDEX);
            let (dir, name) = (path.parent().unwrap(), path.file_name().unwrap());
            replace_file(&disk, dir, name.to_str().unwrap(), bytes).unwrap();
            let found = bench.checkpoints.newest_valid(CLUSTER)?.expect("it is a checkpoint");
            assert_eq!(found.chosen.head.meta, format!("meta of {INDEX}"));
            bench.records(INDEX)
        },
    );
}
