//! Uses a sweep to test that SQLite provides the durability that its `synchronous` setting promises.

use quotafs::durability::Model;
use quotafs::sweep::{Context, Step, Sweep};
use rusqlite::Connection;

use super::{assert_passes, run};

fn open(disk: &Context<'_>) -> rusqlite::Result<Connection> {
    Connection::open(disk.path().join("db"))
}

fn sqlite(synchronous: &'static str) -> Sweep {
    let setup = Step::function(|disk| Ok(open(disk)?.execute_batch("create table numbers (n, padding)")?));

    let workload = Step::function(move |disk| {
        let database = open(disk)?;
        database.pragma_update(None, "synchronous", synchronous)?;
        for number in 1..=2 {
            database.execute("insert into numbers values (?, zeroblob(5000))", [number])?;
            disk.print(number)?;
        }
        Ok(())
    });

    let check = Step::function(|disk| {
        let database = open(disk)?;
        let integrity: String = database.query_row("pragma integrity_check", (), |row| row.get(0))?;
        let rows: u32 = database.query_row("select count(*) from numbers", (), |row| row.get(0))?;
        let acknowledged = disk.output()?.lines().count();
        match integrity == "ok" && rows as usize >= acknowledged {
            true => Ok(()),
            false => Err(format!("{rows} rows of {acknowledged}; integrity: {integrity}").into()),
        }
    });
    Sweep::new(workload, check).setup(setup)
}

#[test]
fn sqlite_passes_with_synchronous_extra() {
    assert_passes(sqlite("extra"));
    assert_passes(sqlite("extra").model(Model::Ext4));
}

#[test]
fn sqlite_is_caught_with_synchronous_off() {
    let report = run(sqlite("off"));
    assert!(
        report.failures.iter().any(|failure| failure.cause.ends_with("its data was not synced")),
        "{report}"
    );
}
