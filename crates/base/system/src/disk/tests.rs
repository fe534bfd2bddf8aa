//! Tests of the real disk.

use std::os::unix::fs::PermissionsExt;

use super::*;

#[test]
fn a_second_lock_is_refused_until_the_first_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("lock");
    let first = RealDisk.lock(&path).unwrap();
    let refused = RealDisk.lock(&path).err().expect("the lock is held");
    assert_eq!(refused.kind(), ErrorKind::WouldBlock);
    drop(first);
    RealDisk.lock(&path).unwrap();
}

#[test]
fn files_are_written_read_listed_renamed_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let deep = dir.path().join("a/b");
    RealDisk.create_dir(&deep).unwrap();
    RealDisk.create_dir(&deep).unwrap();
    let file = RealDisk.create(&deep.join("one")).unwrap();
    file.allocate(8192).unwrap();
    file.write_all_at(b"hello", 4000).unwrap();
    file.sync_all().unwrap();
    file.forget_cached(0..8192);
    let mut read = [0; 5];
    file.read_exact_at(&mut read, 4000).unwrap();
    assert_eq!((&read, file.length().unwrap()), (b"hello", 8192));
    assert_eq!(file.read_exact_at(&mut read, 8190).unwrap_err().kind(), ErrorKind::UnexpectedEof);
    RealDisk.rename(&deep.join("one"), &deep.join("two")).unwrap();
    RealDisk.sync_dir(&deep).unwrap();
    assert_eq!(RealDisk.list(&deep).unwrap(), ["two"]);
    assert!(RealDisk.free_bytes(&deep).unwrap() > 0);
    RealDisk.remove(&deep.join("two")).unwrap();
    assert!(RealDisk.list(&deep).unwrap().is_empty());
    RealDisk.remove_dir_all(&deep).unwrap();
    RealDisk.remove_dir_all(&deep).unwrap();
}

#[test]
fn a_lock_is_waited_for_that_is_let_go_soon() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("lock");
    let held = RealDisk.lock(&path).unwrap();
    let ending = thread::spawn(move || {
        thread::sleep(5 * LOCK_RETRY);
        drop(held);
    });
    drop(RealDisk.lock(&path).unwrap());
    ending.join().unwrap();
}

#[test]
fn a_file_system_without_a_size_is_not_a_full_one() {
    // Like ramfs, which only an administrator can mount, /proc reports the size 0.
    let error = RealDisk.free_bytes(Path::new("/proc")).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unsupported);
}

#[test]
fn a_small_file_need_not_be_writable_and_has_its_limit() {
    let dir = tempfile::tempdir().unwrap();
    replace_file(&RealDisk, dir.path(), "name", b"12345").unwrap();
    let path = dir.path().join("name");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o400)).unwrap();
    let read = read_small_file(&path, 5).unwrap();
    assert_eq!((read.bytes.as_slice(), read.mode), (&b"12345"[..], 0o400));
    assert_eq!(read_small_file(&path, 4).unwrap_err().kind(), ErrorKind::FileTooLarge);
}

#[test]
fn a_private_file_is_its_owners_alone_and_replaces_none() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("name");
    create_private_file(&path, b"12345").unwrap();
    let read = read_small_file(&path, 5).unwrap();
    assert_eq!((read.bytes.as_slice(), read.mode), (&b"12345"[..], 0o600));
    let refused = create_private_file(&path, b"x").unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::AlreadyExists);
}

#[test]
fn replaced_file_has_the_new_contents_and_leaves_no_draft() {
    let dir = tempfile::tempdir().unwrap();
    replace_file(&RealDisk, dir.path(), "name", b"first").unwrap();
    replace_file(&RealDisk, dir.path(), "name", b"2").unwrap();
    let file = RealDisk.open(&dir.path().join("name")).unwrap();
    assert_eq!(file.length().unwrap(), 1);
    assert_eq!(RealDisk.list(dir.path()).unwrap(), ["name"]);
}

#[test]
fn a_direct_write_is_read_through_the_cache_and_never_reaches_another_file() {
    let dir = tempfile::tempdir().unwrap();
    let (path, other) = (dir.path().join("name"), dir.path().join("other"));
    let file = RealDisk.create(&path).unwrap();
    file.write_all_at(&[1; 2 * BLOCK_BYTES], 0).unwrap();
    let direct = match file.open_direct(&path) {
        // tmpfs has direct I/O only from Linux 6.6.
        Err(error) if error.kind() == ErrorKind::InvalidInput => return,
        opened => opened.unwrap(),
    };
    let memory = [2; 2 * BLOCK_BYTES];
    let block = &memory[memory.as_ptr().align_offset(BLOCK_BYTES)..][..BLOCK_BYTES];
    direct.write_all_at(block, BLOCK_BYTES as u64).unwrap();
    let mut read = [0; 2];
    file.read_exact_at(&mut read, BLOCK_BYTES as u64 - 1).unwrap();
    assert_eq!(read, [1, 2]);
    RealDisk.create(&other).unwrap();
    assert_eq!(file.open_direct(&other).err().map(|error| error.kind()), Some(ErrorKind::NotFound));
}
