use std::fs;

use rustix::fs::{FlockOperation, fcntl_lock};

use super::*;

fn is_in_use(directory: &Path) -> bool {
    matches!(DirectoryLock::acquire(directory), Err(LockError::InUse(_)))
}

#[test]
fn it_needs_no_file_and_outlasts_a_deleted_one() {
    let directory = tempfile::tempdir().unwrap();
    let lock = DirectoryLock::acquire(directory.path()).unwrap();
    assert!(is_in_use(directory.path()));
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);

    assert_eq!([lock.create_file().unwrap(), lock.create_file().unwrap()], [true, false]);
    fs::remove_file(directory.path().join(FILE)).unwrap();
    assert!(is_in_use(directory.path()));
    assert!(lock.create_file().unwrap());
}

#[test]
fn the_last_clone_releases_it_and_an_inherited_descriptor_does_not_keep_it() {
    let directory = tempfile::tempdir().unwrap();
    let lock = DirectoryLock::acquire(directory.path()).unwrap();
    lock.create_file().unwrap();
    let _inherited = {
        let held = lock.held.lock();
        [&held.directory.file, &held.file.as_ref().unwrap().file].map(|file| file.try_clone().unwrap())
    };
    let alias = lock.at(&directory.path().join(".")).unwrap();
    drop(lock);
    assert!(is_in_use(directory.path()));
    drop(alias);
    DirectoryLock::acquire(directory.path()).unwrap();
}

#[test]
fn it_excludes_kafkas_record_lock_and_takes_no_flock_on_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let lock = DirectoryLock::acquire(directory.path()).unwrap();
    lock.create_file().unwrap();

    let file = File::options().write(true).open(directory.path().join(FILE)).unwrap();
    fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).unwrap_err();
    file.try_lock().unwrap();

    drop(lock);
    fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).unwrap();
    assert!(is_in_use(directory.path()));
}

#[test]
fn a_directory_that_takes_the_place_is_locked_unless_it_is_in_use() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("data");
    fs::create_dir(&path).unwrap();
    let lock = DirectoryLock::acquire(&path).unwrap();
    fs::rename(&path, root.path().join("aside")).unwrap();
    fs::create_dir(&path).unwrap();

    let other = DirectoryLock::acquire(&path).unwrap();
    assert!(matches!(lock.create_file(), Err(LockError::InUse(_))));
    assert!(!path.join(FILE).exists());
    drop(other);
    lock.renew().unwrap();
    assert!(is_in_use(&path));
}
