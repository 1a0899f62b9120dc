// The charts of values over time, drawn by uPlot. Their times are milliseconds since the Unix epoch.

const CHART_HEIGHT = 190;
const CHART_SPAN_MIN_MS = 60000;
const formatClock = (millis, decimals = 0) => new Date(millis).toISOString().slice(11, decimals ? 20 + decimals : 19);
const compactNumber = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 4 });

// Shades the periods of the faults.
function drawBands(plot, bands) {
  const { ctx, bbox } = plot;
  const x = (at) => clamp(plot.valToPos(at, "x", true), bbox.left, bbox.left + bbox.width);
  ctx.save();
  Object.assign(ctx, { fillStyle: themeColour("fault-fill"), globalAlpha: 0.18 });
  for (const [from, to] of bands) ctx.fillRect(x(from), bbox.top, x(to ?? Date.now()) - x(from), bbox.height);
  ctx.restore();
}

function createChart(box, label) {
  const colour = (name, alpha = "") => () => themeColour(name) + alpha;
  const font = `12px ${getComputedStyle(box).fontFamily}`;
  const axis = { font, stroke: colour("muted"), grid: { stroke: colour("grid"), width: 1 }, ticks: { show: false } };
  const steps = [5, 10, 15, 30, 60, 120, 300, 600].map((seconds) => seconds * 1000);
  const reading = element("span", "reading");
  const showReading = ({ cursor: { idx }, data: [times, values] }) => {
    reading.textContent = idx == null ? "" : `${formatClock(times[idx])}: ${values[idx]?.toLocaleString("en")}`;
  };
  const options = {
    width: box.clientWidth,
    height: CHART_HEIGHT,
    padding: [12, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, setScale: false } },
    scales: {
      x: { time: false, range: (_, from, to) => [Math.min(from, to - CHART_SPAN_MIN_MS), to] },
      y: { range: (_, low, high) => [0, Math.max(10, high * 1.15)] },
    },
    axes: [
      { ...axis, size: 28, space: 90, incrs: steps, values: (_, times) => times.map((at) => formatClock(at)) },
      { ...axis, size: 48, values: (_, values) => values.map(compactNumber.format) },
    ],
    series: [
      {},
      { label, width: 2, stroke: colour("acknowledged"), fill: colour("acknowledged", "22"), points: { show: false } },
    ],
    hooks: { drawClear: [(plot) => drawBands(plot, box.bands)], setCursor: [showReading] },
  };
  box.append(reading);
  return new uPlot(options, [[], []], box);
}

function drawCharts() {
  for (const box of document.querySelectorAll("[data-chart]")) {
    const { label, times, values, bands } = JSON.parse(box.dataset.chart);
    box.bands = bands;
    box.plot ??= createChart(box, label);
    if (box.plot.width !== box.clientWidth) box.plot.setSize({ width: box.clientWidth, height: CHART_HEIGHT });
    box.plot.setData(times.length ? [times, values] : [[Date.now()], [null]]);
  }
}

addEventListener("resize", drawCharts);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", drawCharts);
