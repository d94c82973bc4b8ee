//! Lays out the table's columns. On a narrow screen, columns are dropped and cells are shortened.

use redquorum::HolderState;

use crate::locks::process;
use crate::name::Name;
use crate::output::escape;
use crate::table::{self, Column, GAP, WIDEST_PADDING};
use crate::top::history::Row;
use crate::top::text::{shorten, time};

/// Columns are dropped before a name is cut to less than this.
const MIN_NAME_WIDTH: usize = 18;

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

fn column(field: Field, title: &str, rows: &[&Row]) -> Column {
    let cell = |row: &&Row| field.cell(row).unwrap_or_else(|| "-".to_owned());
    let mut cells = vec![title.to_owned()];
    cells.extend(rows.iter().map(cell));
    Column {
        cells,
        is_right_aligned: field.is_number(),
    }
}

/// Returns the titles and a line for each row, if there are rows. Only a `width` shortens cells.
pub fn lay_out(rows: &[&Row], width: Option<usize>) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let columns = TITLES.map(|(field, title)| (field, column(field, title, rows)));
    match width {
        Some(width) => table::lines(&fit(columns.into(), width), width),
        None => table::lines(&columns.map(|(_, column)| column), WIDEST_PADDING),
    }
}

fn fit(mut columns: Vec<(Field, Column)>, width: usize) -> Vec<Column> {
    let widths = |columns: &[(Field, Column)]| -> Vec<usize> {
        columns.iter().map(|(_, column)| column.width()).collect()
    };
    for dropped in DROP_ORDER {
        if total_width(&widths(&columns), MIN_NAME_WIDTH) > width {
            columns.retain(|(field, _)| *field != dropped);
        }
    }
    let widths = widths(&columns);
    let widest = (1..=width).rfind(|widest| total_width(&widths, *widest) <= width);
    for cell in columns.iter_mut().flat_map(|(_, column)| &mut column.cells) {
        *cell = shorten(cell, widest.unwrap_or(1));
    }
    columns.into_iter().map(|(_, column)| column).collect()
}

/// The width of the table if no column is wider than `widest`.
fn total_width(widths: &[usize], widest: usize) -> usize {
    let cells: usize = widths.iter().map(|width| widest.min(*width)).sum();
    cells + GAP.len() * (widths.len() - 1)
}
