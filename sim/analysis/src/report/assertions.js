// A lane for each assertion: its windows, and when its condition was as required.

// oxlint-disable-next-line no-unused-vars -- The page joins the scripts, and report.js uses it.
class AssertionsChart {
  static ROW = 46;
  static BAR = 14;

  // It has the time axis and the faults of the chart of the records.
  constructor(parent, { view, faults }, assertions) {
    parent.parentElement.hidden = false;
    const to = assertions.flatMap(({ windows }) => windows).reduce((end, [, to]) => Math.max(end, to), view.to);
    Object.assign(this, { view: { from: view.from, to }, faults, assertions });
    this.plot = new Plot(parent, () => this.draw());
    this.plot.canvas.role = "img";
    this.plot.canvas.ariaLabel = assertions.map((it) => `${it.verdict}: ${it.assertion}: ${it.observed}`).join(". ");
    this.draw();
  }

  draw() {
    const { plot, assertions } = this;
    plot.layOut(this.view, 76, 160);
    const bottom = assertions.length * AssertionsChart.ROW;
    plot.clear(bottom + 24);
    plot.timeAxis(0, bottom, bottom + 13);
    for (const span of this.faults.map((fault) => plot.span(fault)).filter(Boolean)) {
      plot.box(span, 0, bottom, plot.colours["fault-fill"], this.faults.length > 6 ? 0.04 : 0.11);
    }
    assertions.forEach((assertion, row) => this.drawLane(assertion, row * AssertionsChart.ROW));
  }

  drawLane({ assertion, verdict, observed, at, windows, met }, top) {
    const { plot } = this;
    const { good, bad, muted, card } = plot.colours;
    const statuses = { passed: ["ok", good], not_run: ["not run", muted], unused: ["unused", muted] };
    const [status, tone] = statuses[verdict] ?? ["FAIL", bad];
    plot.label(status, plot.left - 16, top + 11, { colour: tone, weight: 600, align: "right" });
    const text = `${assertion}: ${observed}`;
    plot.label(plot.fit(text, plot.width - plot.left), plot.left, top + 11);
    plot.hint({ left: plot.left, width: plot.right - plot.left }, top, AssertionsChart.ROW, 0, text);

    const [y, height] = [top + 23, AssertionsChart.BAR];
    const box = (from, to, ...style) => {
      const span = plot.span({ from, to });
      if (span) plot.box(span, ...style);
    };
    met.forEach(([from, to]) => box(from, to, y + height / 2 - 2, 4, good, 0.45));
    for (const [start, end] of windows) {
      box(start, end, y, height, card);
      box(start, end, y, height, verdict === "passed" ? muted : bad, 0.35);
      const inside = met.filter(([from, to]) => from <= end && to >= start);
      inside.forEach(([from, to]) => box(Math.max(from, start), Math.min(to, end), y, height, good, 0.85));
    }
    if (at === null) return;
    plot.dot(plot.x(at), y + height / 2, 8, card);
    plot.dot(plot.x(at), y + height / 2, 6, bad);
  }
}
