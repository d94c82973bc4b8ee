-- A table whose rows refuse a former holder of the lock, for PostgreSQL, MySQL, MariaDB and SQLite.
--
-- Create the table once, and run the other statements from your program. For MySQL and MariaDB,
-- write ? in place of each numbered placeholder. The parameters and their order stay the same.
--
-- Tokens belong to one lock, so all writers of a row must use the same lock name, such as stock:7
-- for row 7. With a lock for each order, the row would refuse rightful holders.
--
-- A token is a u64 below 2^53. If your driver takes no u64, pass `i64::try_from(token)?`.

-- `fence` is the highest token that the row has seen. It must be a BIGINT, because tokens have 16
-- digits. In an INTEGER column, PostgreSQL refuses every token. MySQL without strict mode stores
-- 2147483647 instead, and then accepts every late write. With a NULL there, no token would match.
-- name: table
CREATE TABLE stock (
    id VARCHAR(255) PRIMARY KEY,
    amount BIGINT NOT NULL,
    fence BIGINT NOT NULL DEFAULT 0,
    writes BIGINT NOT NULL DEFAULT 0
);

-- To read, first record your token. From then on, former holders can't change the row. Ignore this
-- statement's count of rows, which is 0 in MySQL if the row already has your token.
-- Parameters: token, id, token.
-- name: record
UPDATE stock SET fence = $1 WHERE id = $2 AND fence <= $3;

-- Then read from the same server, not from a replica. If there is no result, stop: there is a later
-- holder, or no such row.
-- Parameters: id, token.
-- name: read
SELECT amount FROM stock WHERE id = $1 AND fence = $2;

-- If this affects no row, stop: there is a later holder, or no such row. MySQL counts only the rows
-- that changed, so without `writes`, writing the same amount again would look like a refusal.
-- Parameters: amount, token, id, token.
-- name: write
UPDATE stock SET amount = $1, fence = $2, writes = writes + 1 WHERE id = $3 AND fence <= $4;
