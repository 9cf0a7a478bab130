//! Runs real databases under simulated power loss. They must lose no data when they sync, and must lose some when
//! they do not.

use std::fs::File;

use quotafs::QuotaDir;
use quotafs::durability::Survives;
use quotafs::fault::{Effect, Operation, Rule};
use redb::{Database, Durability, ReadableDatabase, ReadableTableMetadata, TableDefinition};
use rusqlite::Connection;

const TABLE: TableDefinition<u64, u64> = TableDefinition::new("numbers");

/// Creates a database and syncs its directory, so that the file survives a power loss.
fn database(disk: &QuotaDir) -> Database {
    let database = Database::create(disk.path().join("database")).unwrap();
    File::open(disk.path()).unwrap().sync_all().unwrap();
    database
}

fn commit(database: &Database, number: u64, durability: Durability) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(durability)?;
    transaction.open_table(TABLE)?.insert(number, number)?;
    Ok(transaction.commit()?)
}

/// Commits 20 rows, simulates a power loss, and returns how many rows survive.
fn found_after_crash(durability: Durability, survives: Survives) -> u64 {
    let disk = QuotaDir::builder().power_loss().build().unwrap();
    let writer = database(&disk);
    commit(&writer, 0, Durability::Immediate).unwrap();
    (1..20).for_each(|number| commit(&writer, number, durability).unwrap());
    disk.crash(survives).unwrap();
    // The crash invalidated all open files, so dropping the database cannot flush anything.
    drop(writer);
    let database = Database::create(disk.path().join("database")).unwrap();
    let transaction = database.begin_read().unwrap();
    transaction.open_table(TABLE).unwrap().len().unwrap()
}

#[test]
fn a_database_that_syncs_loses_nothing_and_one_that_does_not_is_caught() {
    assert_eq!(found_after_crash(Durability::Immediate, Survives::Nothing), 20);
    for seed in 0..2 {
        assert_eq!(found_after_crash(Durability::Immediate, Survives::SomeBlocks(seed)), 20);
    }
    assert_eq!(found_after_crash(Durability::None, Survives::Nothing), 1);
}

#[test]
fn a_database_sees_a_failed_sync() {
    let disk = QuotaDir::builder().build().unwrap();
    let database = database(&disk);
    commit(&database, 1, Durability::Immediate).unwrap();
    let eio = Effect::Errno("EIO".parse().unwrap());
    disk.faults().add(Rule::new("sync", eio).on([Operation::Fsync, Operation::Fdatasync])).unwrap();
    commit(&database, 2, Durability::Immediate).unwrap_err();
    assert!(disk.faults().list()[0].hits > 0);
    disk.faults().clear();
}

/// Opens a SQLite database in WAL mode with the given `synchronous` setting, and creates the test table.
fn sqlite(disk: &QuotaDir, synchronous: &str) -> rusqlite::Result<Connection> {
    let connection = Connection::open(disk.path().join("sqlite"))?;
    // Use exclusive locking. Otherwise SQLite memory-maps its WAL index, and accessing that mapping after the
    // simulated crash would kill the test process.
    connection.pragma_update(None, "locking_mode", "exclusive")?;
    connection.pragma_update(None, "journal_mode", "wal")?;
    connection.pragma_update(None, "synchronous", synchronous)?;
    connection.execute("create table if not exists numbers (number integer)", ())?;
    Ok(connection)
}

fn insert(connection: &Connection, number: i64) -> rusqlite::Result<usize> {
    connection.execute("insert into numbers values (?)", [number])
}

/// Inserts 20 rows, simulates a power loss, and returns how many rows survive.
fn rows_after_crash(synchronous: &str, survives: Survives) -> rusqlite::Result<i64> {
    let disk = QuotaDir::builder().power_loss().build().unwrap();
    let writer = sqlite(&disk, synchronous).unwrap();
    (0..20).for_each(|number| assert_eq!(insert(&writer, number), Ok(1)));
    disk.crash(survives).unwrap();
    drop(writer);
    let reader = sqlite(&disk, synchronous)?;
    let intact: String = reader.query_row("pragma integrity_check", (), |row| row.get(0))?;
    assert_eq!(intact, "ok");
    reader.query_row("select count(*) from numbers", (), |row| row.get(0))
}

#[test]
fn sqlite_keeps_what_it_promises_and_is_caught_when_it_promises_nothing() {
    for survives in [Survives::Nothing, Survives::SomeBlocks(1), Survives::SomeBlocks(2)] {
        assert_eq!(rows_after_crash("full", survives), Ok(20), "{survives:?}");
    }
    assert_eq!(rows_after_crash("off", Survives::Everything), Ok(20));
    assert_ne!(rows_after_crash("off", Survives::Nothing), Ok(20));
}

#[test]
fn sqlite_sees_a_failed_sync() {
    let disk = QuotaDir::builder().build().unwrap();
    let connection = sqlite(&disk, "full").unwrap();
    let eio = Effect::Errno("EIO".parse().unwrap());
    disk.faults().add(Rule::new("sync", eio).on([Operation::Fsync, Operation::Fdatasync])).unwrap();
    let error = insert(&connection, 1).unwrap_err();
    assert_eq!(error.sqlite_error_code(), Some(rusqlite::ErrorCode::SystemIoFailure));
    disk.faults().clear();
    assert_eq!(insert(&connection, 2), Ok(1));
}

#[test]
fn replacing_a_file_without_a_sync_is_caught() {
    let replaced = |syncs: bool| {
        let disk = QuotaDir::builder().power_loss().build().unwrap();
        let (new, path) = (disk.path().join("new"), disk.path().join("settings"));
        std::fs::write(&new, "all of them").unwrap();
        if syncs {
            File::open(&new).unwrap().sync_all().unwrap();
        }
        std::fs::rename(new, &path).unwrap();
        File::open(disk.path()).unwrap().sync_all().unwrap();
        disk.crash(Survives::Nothing).unwrap();
        std::fs::read_to_string(path).unwrap()
    };
    assert_eq!(replaced(true), "all of them");
    assert_eq!(replaced(false), "");
}
