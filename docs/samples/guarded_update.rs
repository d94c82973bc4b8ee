//! A write to a database that is refused when a later holder of the lock has read or written.

use rusqlite::{Connection, OptionalExtension, Result};

/// The statement of `stock.sql` that has this name.
pub fn statement(name: &str) -> &'static str {
    let mut parts = include_str!("stock.sql").split("-- name: ");
    let part = parts.find_map(|part| part.strip_prefix(name)?.split_once(';'));
    part.expect("stock.sql has this statement").0.trim()
}

/// Reads the amount. From then on, former holders can't change it. `None` if there is a later
/// holder, or no such row.
pub fn amount(db: &Connection, id: &str, fencing_token: u64) -> Result<Option<i64>> {
    let token = i64::try_from(fencing_token).expect("a fencing token is below 2^53");
    db.execute(statement("record"), (token, id, token))?;
    db.query_row(statement("read"), (id, token), |row| row.get(0))
        .optional()
}

/// Says whether it was written; if not, the writer is not the holder any more, or
/// there is no such row.
pub fn set_amount(db: &Connection, id: &str, amount: i64, fencing_token: u64) -> Result<bool> {
    let token = i64::try_from(fencing_token).expect("a fencing token is below 2^53");
    let rows = db.execute(statement("write"), (amount, token, id, token))?;
    Ok(rows == 1)
}
