//! A long list that the server filters, sorts and cuts into pages. The query has its state.

use super::{format::number, widgets};
use crate::parameters::Parameters;
use maud::{Html, html};

const PAGE_ROWS: usize = 100;

/// The state of the list at one path.
pub(super) struct Listing<'a> {
    path: &'static str,
    given: &'a Parameters,
    /// The column that the list is sorted by.
    pub(super) sort: &'a str,
    filter: String,
}

impl<'a> Listing<'a> {
    pub(super) fn new(path: &'static str, given: &'a Parameters, default_sort: &'a str) -> Self {
        let sort = if given.has("sort") { given.text("sort") } else { default_sort };
        Self { path, given, sort, filter: given.text("filter").trim().to_lowercase() }
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        self.filter.is_empty() || name.to_lowercase().contains(&self.filter)
    }

    pub(super) fn is_filtered(&self) -> bool {
        !self.filter.is_empty()
    }

    /// Says why the list is empty.
    pub(super) fn empty(&self, noun: &str, is_known: bool) -> Html {
        widgets::empty(&match (is_known, self.is_filtered()) {
            (false, _) => format!("The {noun}s are not known yet."),
            (true, true) => format!("No {noun} matches the filter."),
            (true, false) => format!("There are no {noun}s that this user may see."),
        })
    }

    /// Returns the form that filters the list as the user types, with further controls.
    pub(super) fn filter_form(&self, label: &str, more: Html) -> Html {
        html! {
            form.filter action=(self.path) data-filter {
                input type="search" name="filter" value=(self.given.text("filter")) placeholder=(label)
                    aria-label=(label) autocomplete="off";
                input type="hidden" name="sort" value=(self.given.text("sort"));
                (more)
            }
        }
    }

    /// Returns the heading of a column by which the list can be sorted. Only names are sorted in ascending order.
    pub(super) fn heading(&self, class: &str, key: &str, label: &str) -> Html {
        let order = (self.sort == key).then_some(if key == "name" { "ascending" } else { "descending" });
        html! {
            th class=(class) aria-sort=[order] {
                a href=(self.given.url(self.path, &[("sort", key), ("page", "")])) { (label) }
            }
        }
    }

    /// Returns the rows of the current page, and the links to its neighbours.
    pub(super) fn page<'r, T>(&self, rows: &'r [T]) -> (&'r [T], Html) {
        let pages = rows.len().div_ceil(PAGE_ROWS).max(1);
        let page = self.given.number("page").ok().flatten().unwrap_or(1).clamp(1, pages);
        let shown = (page - 1) * PAGE_ROWS..rows.len().min(page * PAGE_ROWS);
        let link = |page: usize| self.given.url(self.path, &[("page", &page.to_string())]);
        let links = html! {
            @if pages > 1 {
                nav.pager aria-label="Pages" {
                    span { (number(shown.start + 1)) " to " (number(shown.end)) " of " (number(rows.len())) }
                    @if page > 1 { a.button href=(link(page - 1)) { "Previous" } }
                    @if page < pages { a.button href=(link(page + 1)) { "Next" } }
                }
            }
        };
        (&rows[shown], links)
    }
}
