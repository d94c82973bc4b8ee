//! Aligns the columns of the tables of `list` and `top`.
//!
//! A table crate would either wrap or cut a long name, which could then not be pasted back, or pad
//! every row to its width. Here a long cell only shifts the rest of its own row.

use unicode_width::UnicodeWidthStr;

pub const GAP: &str = "  ";

/// Limits the padding of plain output.
pub const WIDEST_PADDING: usize = 60;

pub struct Column {
    /// The title comes first.
    pub cells: Vec<String>,
    pub is_right_aligned: bool,
}

impl Column {
    pub fn width(&self) -> usize {
        let widths = self.cells.iter().map(|cell| cell.width());
        widths.fold(0, usize::max)
    }
}

/// A line for each row, in which no cell is padded beyond `widest`.
pub fn lines(columns: &[Column], widest: usize) -> Vec<String> {
    let mut lines = vec![String::new(); columns.first().map_or(0, |first| first.cells.len())];
    for column in columns {
        let width = column.width().min(widest);
        for (line, cell) in lines.iter_mut().zip(&column.cells) {
            let padding = " ".repeat(width.saturating_sub(cell.width()));
            line.extend(if column.is_right_aligned {
                [&padding, cell, GAP]
            } else {
                [cell, &padding, GAP]
            });
        }
    }
    for line in &mut lines {
        line.truncate(line.trim_end().len());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_characters_are_aligned_and_a_long_cell_stays_whole() {
        let column = |cells: [&str; 3], is_right_aligned| Column {
            cells: cells.map(String::from).into(),
            is_right_aligned,
        };
        let columns = [
            column(["a", "注文", "too long"], false),
            column(["1", "20", "3"], true),
        ];
        assert_eq!(
            lines(&columns, 5),
            ["a       1", "注文   20", "too long   3"]
        );
    }
}
