//! A write to a database that is refused when a later owner of the lock has read or written.

use rusqlite::{Connection, OptionalExtension, Result, named_params};

/// The highest token that has read or written a row is kept in the row.
pub const TABLE: &str = "CREATE TABLE stock (
    id TEXT PRIMARY KEY,
    amount INTEGER NOT NULL,
    fence INTEGER NOT NULL DEFAULT 0
)";

/// Reads and records the token. Without `RETURNING`, as in MySQL, follow it with a `SELECT`.
pub const READ: &str = "UPDATE stock SET fence = :token
    WHERE id = :id AND fence <= :token RETURNING amount";

/// Writes both, or changes no row.
pub const UPDATE: &str = "UPDATE stock SET amount = :amount, fence = :token
    WHERE id = :id AND fence <= :token";

/// Reads the amount. From then on, former holders can't change it. `None` if there is a later
/// holder, or no such row.
pub fn amount(db: &Connection, id: &str, fencing_token: u64) -> Result<Option<i64>> {
    let token = i64::try_from(fencing_token).expect("a fencing token is below 2^53");
    let params = named_params! { ":id": id, ":token": token };
    db.query_row(READ, params, |row| row.get(0)).optional()
}

/// Says whether it was written; if not, the writer is not the owner any more, or
/// there is no such row. (Where a database counts the rows that it changed, as MySQL
/// does, have its client ask for those that it found.)
pub fn set_amount(db: &Connection, id: &str, amount: i64, fencing_token: u64) -> Result<bool> {
    let token = i64::try_from(fencing_token).expect("a fencing token is below 2^53");
    let rows = db.execute(
        UPDATE,
        named_params! { ":id": id, ":amount": amount, ":token": token },
    )?;
    Ok(rows == 1)
}
