//! Lays out the table's columns. On a narrow screen, columns are dropped and cells are shortened.

use redquorum::HolderState;
use unicode_width::UnicodeWidthStr;

use crate::locks::process;
use crate::name::Name;
use crate::output::escape;
use crate::top::history::Row;
use crate::top::text::{shorten, time};

const GAP: &str = "  ";

/// Columns are dropped before a name is cut to less than this.
const MIN_NAME_WIDTH: usize = 18;

/// Limits the padding in plain output, so that one long name does not widen every row.
const WIDEST_PADDING: usize = 60;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Field {
    State,
    Lock,
    Holder,
    Age,
    Changes,
    Waiters,
    Extended,
    Left,
    Kind,
    Process,
}

const TITLES: [(Field, &str); 10] = [
    (Field::State, "state"),
    (Field::Lock, "lock"),
    (Field::Holder, "holder"),
    (Field::Age, "age"),
    (Field::Changes, "changes"),
    (Field::Waiters, "waiters"),
    (Field::Extended, "extended"),
    (Field::Left, "left"),
    (Field::Kind, "kind"),
    (Field::Process, "process"),
];

/// The order in which a narrow screen loses columns. The last three always fit in 80 columns.
const DROP_ORDER: [Field; 7] = [
    Field::Kind,
    Field::Changes,
    Field::Process,
    Field::Waiters,
    Field::Left,
    Field::Extended,
    Field::Age,
];

impl Field {
    fn is_number(self) -> bool {
        !matches!(
            self,
            Self::State | Self::Lock | Self::Holder | Self::Kind | Self::Process
        )
    }

    fn cell(self, row: &Row) -> Option<String> {
        let oldest = row.holds.first();
        Some(match self {
            Self::State => row.state.name().to_owned(),
            Self::Lock => Name::new(&row.name).to_string(),
            Self::Holder => holders(row)?,
            Self::Age => time(oldest?.age),
            Self::Changes => row.changes.to_string(),
            // A sample counts the waiters only of locks that have a holder.
            Self::Waiters => oldest.map(|_| row.waiters)?.to_string(),
            Self::Extended => format!("{} ago", time(oldest?.since_extension?)),
            Self::Left => time(oldest?.remaining),
            Self::Kind => row.kind.to_string(),
            Self::Process => process(oldest?.origin.as_ref()?),
        })
    }
}

fn holders(row: &Row) -> Option<String> {
    let (oldest, others) = row.holds.split_first()?;
    let mut text = escape(&oldest.holder);
    if oldest.state != HolderState::Held {
        text += &format!(" ({})", oldest.state);
    }
    if !others.is_empty() {
        text += &format!(" +{}", others.len());
    }
    Some(text)
}

struct Column {
    field: Field,
    /// The title comes first.
    cells: Vec<String>,
    width: usize,
}

impl Column {
    fn new(field: Field, title: &str, rows: &[&Row]) -> Self {
        let cell = |row: &&Row| field.cell(row).unwrap_or_else(|| "-".to_owned());
        let mut cells = vec![title.to_owned()];
        cells.extend(rows.iter().map(cell));
        let width = cells.iter().map(|cell| cell.width()).fold(0, usize::max);
        Self {
            field,
            cells,
            width,
        }
    }

    fn padded(&self, line: usize) -> String {
        let cell = &self.cells[line];
        let padding = " ".repeat(self.width.saturating_sub(cell.width()));
        if self.field.is_number() {
            format!("{padding}{cell}")
        } else {
            format!("{cell}{padding}")
        }
    }
}

/// Returns the titles and a line for each row, if there are rows. Only a `width` shortens cells.
pub fn lay_out(rows: &[&Row], width: Option<usize>) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let mut columns = Vec::from(TITLES.map(|(field, title)| Column::new(field, title, rows)));
    match width {
        Some(width) => fit(&mut columns, width),
        None => {
            for column in &mut columns {
                column.width = column.width.min(WIDEST_PADDING);
            }
        }
    }
    let line = |number| {
        let cells: Vec<_> = columns.iter().map(|column| column.padded(number)).collect();
        cells.join(GAP).trim_end().to_owned()
    };
    (0..=rows.len()).map(line).collect()
}

fn fit(columns: &mut Vec<Column>, width: usize) {
    for field in DROP_ORDER {
        if total_width(columns, MIN_NAME_WIDTH) > width {
            columns.retain(|column| column.field != field);
        }
    }
    let widest = (1..=width).rfind(|widest| total_width(columns, *widest) <= width);
    for column in columns {
        column.width = column.width.min(widest.unwrap_or(1));
        for cell in &mut column.cells {
            *cell = shorten(cell, column.width);
        }
    }
}

/// The width of the table if no column is wider than `widest`.
fn total_width(columns: &[Column], widest: usize) -> usize {
    let cells: usize = columns.iter().map(|column| column.width.min(widest)).sum();
    cells + GAP.len() * (columns.len() - 1)
}
