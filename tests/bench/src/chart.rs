//! Draws results as an SVG image: a title, a legend, and sections of small panels. Every value axis starts at zero.

use crate::statistics::rounded;

const COLUMNS: usize = 3;
const MARGIN: f64 = 20.0;
const PANEL_WIDTH: f64 = 330.0;
const LINE_HEIGHT: f64 = 18.0;
/// The area of a panel that its bars or curves can fill, and the space for labels to the left of it.
const BAR_WIDTH_MAX: f64 = 165.0;
const PLOT_WIDTH: f64 = 245.0;
const PLOT_HEIGHT: f64 = 130.0;
const LABEL_WIDTH: f64 = 55.0;
/// The points of a panel are marked if no curve has more than this many.
const MARKED_POINTS_MAX: usize = 10;
/// The palette of Okabe and Ito, which colour-blind readers can distinguish.
const COLOURS: [&str; 6] = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00"];

/// An image.
pub struct Chart {
    pub title: String,
    pub subtitle: String,
    /// The names in the legend. Bars and curves refer to them by index.
    pub series: Vec<String>,
    pub sections: Vec<Section>,
}

/// Panels under a heading.
pub struct Section {
    pub heading: String,
    pub panels: Vec<Panel>,
}

/// One quantity, whose title has the unit.
pub struct Panel {
    pub title: String,
    pub plot: Plot,
}

/// The contents of a panel.
pub enum Plot {
    /// A series and its value for each bar.
    Bars(Vec<(usize, f64)>),
    /// Curves over an axis with labelled positions, in ascending order. They span the points of the curves.
    Curves { ticks: Vec<(f64, String)>, curves: Vec<Curve> },
}

/// Connected points. A series with gaps has several curves.
pub struct Curve {
    pub series: usize,
    pub points: Vec<(f64, f64)>,
}

#[derive(Default)]
struct Canvas {
    elements: Vec<String>,
}

fn colour(series: usize) -> &'static str {
    COLOURS[series % COLOURS.len()]
}

/// Returns a step of 1, 2 or 5 times a power of ten, of which at most five reach `largest`.
fn axis_step(largest: f64) -> f64 {
    let power = 10_f64.powf((largest / 5.0).log10().floor());
    let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
    steps.find(|step| 5.0 * step >= largest).unwrap_or(10.0 * power)
}

/// Returns the largest value, or 1 if none is positive.
fn scale_of(values: impl Iterator<Item = f64>) -> f64 {
    values.filter(|value| *value > 0.0).reduce(f64::max).unwrap_or(1.0)
}

impl Canvas {
    fn text(&mut self, (x, y): (f64, f64), class: &str, text: &str) {
        let text = text.replace('&', "&amp;").replace('<', "&lt;");
        self.elements.push(format!(r#"<text x="{x:.1}" y="{y:.1}" class="{class}">{text}</text>"#));
    }

    /// Draws a bar beside text that has the same position.
    fn bar(&mut self, (x, y): (f64, f64), width: f64, series: usize) {
        let top = y - 10.0;
        let fill = colour(series);
        self.elements.push(format!(r#"<rect x="{x:.1}" y="{top:.1}" width="{width:.1}" height="12" fill="{fill}"/>"#));
    }

    fn line(&mut self, points: &[(f64, f64)], stroke: &str) {
        let points = points.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect::<Vec<_>>().join(" ");
        self.elements.push(format!(r#"<polyline points="{points}" stroke="{stroke}"/>"#));
    }

    /// Returns the height that it has used.
    fn bars(&mut self, (x, y): (f64, f64), bars: &[(usize, f64)], names: &[String]) -> f64 {
        let largest = scale_of(bars.iter().map(|(_, value)| *value));
        for (row, (series, value)) in bars.iter().enumerate() {
            let y = y + LINE_HEIGHT * (row + 1) as f64;
            let width = BAR_WIDTH_MAX * value / largest;
            self.text((x + LABEL_WIDTH - 6.0, y), "end", &names[*series]);
            self.bar((x + LABEL_WIDTH, y), width, *series);
            self.text((x + LABEL_WIDTH + width + 6.0, y), "", &rounded(*value));
        }
        LINE_HEIGHT * bars.len() as f64
    }

    /// Returns the height that it has used.
    fn curves(&mut self, (x, y): (f64, f64), ticks: &[(f64, String)], curves: &[Curve]) -> f64 {
        let (Some((first, _)), Some((last, _))) = (ticks.first(), ticks.last()) else { return 0.0 };
        let largest = scale_of(curves.iter().flat_map(|curve| &curve.points).map(|(_, value)| *value));
        let step = axis_step(largest);
        let steps = (largest / step).ceil();
        let left = x + LABEL_WIDTH;
        let bottom = y + LINE_HEIGHT + PLOT_HEIGHT;
        let across = |at: f64| left + PLOT_WIDTH * if last > first { (at - first) / (last - first) } else { 0.5 };
        let up = |value: f64| bottom - PLOT_HEIGHT * value.max(0.0) / (steps * step);
        let decimals = (-step.log10().floor()).max(0.0) as usize;
        for value in (0..=steps as usize).map(|count| count as f64 * step) {
            self.line(&[(left, up(value)), (left + PLOT_WIDTH, up(value))], "#e3e3e3");
            self.text((left - 6.0, up(value) + 4.0), "end", &format!("{value:.decimals$}"));
        }
        for (at, label) in ticks {
            self.line(&[(across(*at), bottom), (across(*at), bottom + 4.0)], "#888");
            self.text((across(*at), bottom + LINE_HEIGHT), "middle", label);
        }
        let has_marks = curves.iter().all(|curve| curve.points.len() <= MARKED_POINTS_MAX);
        // The first curve is drawn last, on top of the others.
        for curve in curves.iter().rev() {
            let points: Vec<_> = curve.points.iter().map(|(at, value)| (across(*at), up(*value))).collect();
            let fill = colour(curve.series);
            self.line(&points, fill);
            if has_marks {
                let mark = |(x, y): &(f64, f64)| format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="2.5" fill="{fill}"/>"#);
                self.elements.extend(points.iter().map(mark));
            }
        }
        PLOT_HEIGHT + 2.5 * LINE_HEIGHT
    }
}

impl Chart {
    /// Returns the text of the SVG file.
    pub fn to_svg(&self) -> String {
        let mut canvas = Canvas::default();
        canvas.text((MARGIN, 32.0), "title", &self.title);
        canvas.text((MARGIN, 52.0), "note", &self.subtitle);
        let mut x = MARGIN;
        let mut y = 76.0;
        for (series, name) in self.series.iter().enumerate() {
            canvas.bar((x, y), 12.0, series);
            canvas.text((x + 17.0, y), "", name);
            x += 40.0 + 7.0 * name.len() as f64;
        }
        for section in &self.sections {
            y += 1.7 * LINE_HEIGHT;
            canvas.text((MARGIN, y), "heading", &section.heading);
            for row in section.panels.chunks(COLUMNS) {
                y += LINE_HEIGHT;
                let mut row_height: f64 = 0.0;
                for (column, panel) in row.iter().enumerate() {
                    let corner = (MARGIN + PANEL_WIDTH * column as f64, y);
                    canvas.text(corner, "note", &panel.title);
                    row_height = row_height.max(match &panel.plot {
                        Plot::Bars(bars) => canvas.bars(corner, bars, &self.series),
                        Plot::Curves { ticks, curves } => canvas.curves(corner, ticks, curves),
                    });
                }
                y += row_height;
            }
        }
        let width = 2.0 * MARGIN + PANEL_WIDTH * COLUMNS as f64;
        let height = (y + MARGIN).ceil();
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" role="img">
<style>
text {{ font: 12px sans-serif; fill: #222 }}
polyline {{ fill: none; stroke-width: 1.3; stroke-linejoin: round }}
.title {{ font-size: 18px; font-weight: bold }}
.heading {{ font-size: 13px; font-weight: bold }}
.note {{ fill: #555 }}
.middle {{ text-anchor: middle }}
.end {{ text-anchor: end }}
</style>
<rect width="100%" height="100%" fill="white"/>
{}
</svg>
"#,
            canvas.elements.join("\n")
        )
    }
}
