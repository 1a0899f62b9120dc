// The timeline of the simulator's report, for a recording that grows. Its times are microseconds since the Unix epoch.

Plot.formatTime = (at, decimals) => formatClock(at / 1000, Math.min(decimals, 1));
const CLOCK_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300].map((seconds) => seconds * SECOND);
Plot.timeStep = (least) => CLOCK_STEPS.find((step) => step >= least) ?? least;

// Draws the leaders of all partitions of a topic. It follows the end of the recording until the user moves the view.
class LiveTimeline extends Timeline {
  static SPAN_MIN = 5 * SECOND;
  static BAR_HEIGHT = 26;
  static WATERMARK_HEIGHT = 140;

  constructor(parent, recording) {
    super(parent, recording, null);
    this.update(recording);
  }

  update(recording) {
    Object.assign(this, { recording, partition: recording.selected });
    this.hosts = new Set(recording.hosts.map((host) => host.id));
    if (String(recording.choices) !== String([...this.choice.options].map((option) => option.value))) {
      this.choice.replaceChildren(...recording.choices.map((name) => new Option(name, name)));
    }
    if (this.choice.value !== this.partition) this.choice.value = this.partition;
    const before = JSON.stringify(this.entries);
    this.entries = this.logEntries();
    if (this.followedSpan) this.follow(this.followedSpan);
    else this.draw();
    if (JSON.stringify(this.entries) !== before) this.renderLog();
  }

  toolbar() {
    const button = (text, onclick) => Object.assign(element("button", "", text), { onclick });
    const span = () => this.view.to - this.view.from;
    const zoom = (factor) => {
      if (this.followedSpan) this.follow(span() * factor);
      else this.zoom(this.view.from + span() / 2, factor);
    };
    this.choice = Object.assign(element("select"), { ariaLabel: "Partition" });
    this.choice.onchange = () => {
      history.replaceState(null, "", `?${new URLSearchParams({ partition: this.choice.value })}`);
      updateTimeline();
    };
    this.followButton = button("Follow", () => this.showFocus());
    const controls = [
      button("Ten minutes", () => this.follow(600 * SECOND)),
      button("Zoom in", () => zoom(1 / 2)),
      button("Zoom out", () => zoom(2)),
      button("Earlier", () => this.show(this.view.from - span() / 2, this.view.to - span() / 2)),
    ];
    return element("div", "toolbar", this.choice, this.followButton, ...controls);
  }

  showFocus() {
    this.selected = null;
    this.follow(clamp(this.recording.end - this.recording.start, 60 * SECOND, 180 * SECOND));
    this.renderLog();
  }

  follow(span) {
    this.followedSpan = clamp(span, LiveTimeline.SPAN_MIN, 600 * SECOND);
    const from = Math.max(this.recording.start, this.recording.end - this.followedSpan);
    this.view = { from, to: from + this.followedSpan };
    this.followButton.ariaPressed = "true";
    this.draw();
  }

  show(from, to) {
    this.followedSpan = null;
    this.followButton.ariaPressed = "false";
    super.show(from, Math.max(to, from + LiveTimeline.SPAN_MIN));
  }

  renderLog() {
    super.renderLog();
    if (this.selected === null) this.log.scrollTop = this.log.scrollHeight;
  }

  // The log has all partitions that are drawn, so each of their entries names its partition.
  logEntries() {
    const named = (it) => (it.partition ? { ...it, partition: null, text: `${it.partition}: ${it.text}` } : it);
    const entries = super.logEntries().filter((entry) => entry.state !== "started");
    return entries.map(named).slice(-Timeline.LOG_ROWS);
  }

  partitionHeight() {
    return 12 + this.recording.partitions.length * LiveTimeline.BAR_HEIGHT + LiveTimeline.WATERMARK_HEIGHT;
  }

  drawPartition(top) {
    const { plot, recording } = this;
    for (const name of recording.partitions) {
      const style = name === this.partition ? { weight: 600 } : { colour: plot.colours.muted };
      const fits = plot.measure(name, style) <= plot.left - 8;
      plot.label(fits ? name : `partition ${name.split("-").at(-1)}`, 0, top + 11, style);
      this.drawLeaders(name, top);
      top += LiveTimeline.BAR_HEIGHT;
    }
    this.drawWatermark(top + 16);
  }

  // Labels each period with as much as fits, and underlines those in which the ISR is smaller than at other times.
  drawLeaders(partition, top) {
    const { plot, recording } = this;
    const rows = recording.partition_states.filter((row) => row[1] === partition);
    const largest = Math.max(...rows.map((row) => row[4].length));
    recording.statesOf(partition).forEach((state, index) => {
      const span = plot.span(state);
      if (!span) return;
      const bar = { left: span.left, width: Math.max(1, span.width - 1) };
      plot.box(bar, top, 22, state.leader === null ? plot.colours.bad : recording.colourOf(state.leader), 0.22, 3);
      if (state.isr.length < largest) plot.box(bar, top + 20, 2, plot.colours["fault-fill"]);
      const who = state.leader === null ? "no leader" : recording.nameOf(state.leader);
      const [epoch, isr] = [`epoch ${rows[index][3]}`, `ISR ${state.isr.join(",") || "empty"}`];
      const id = recording.hostOf(state.leader)?.node_id ?? "";
      const texts = [`${who} · ${epoch} · ${isr}`, `${who} · ${isr}`, who, `${id}`];
      plot.label(texts.find((text) => plot.measure(text) + 12 < span.width) ?? "", span.left + 6, top + 11);
      plot.hint(span, top, 22, state.from, `${partition}: ${state.text}`);
    });
  }

  drawWatermark(top) {
    const { plot, recording, view } = this;
    const all = recording.high_watermarks;
    const samples = all.slice(Math.max(0, lowerBound(all, view.from) - 1), lowerBound(all, view.to));
    if (!samples.length) return;
    const offsets = samples.map(([, offset]) => offset);
    const [low, high] = [Math.min(...offsets), Math.max(...offsets)];
    const y = (offset) => top + 90 - ((offset - low) / Math.max(1, high - low)) * 90;
    const muted = { colour: plot.colours.muted, size: 11 };
    for (const offset of [low, high]) {
      plot.label(`offset ${offset}`, plot.left - 10, y(offset), { ...muted, align: "right" });
    }
    const points = samples.flatMap(([from, offset], index) => {
      const until = samples[index + 1]?.[0] ?? Math.min(view.to, recording.end);
      return [from, until].map((at) => [Math.max(plot.x(at), plot.left), y(offset)]);
    });
    plot.line(points, plot.colours.acknowledged, { width: 2 });
    const title = plot.fit(`High watermark of ${this.partition}`, plot.right - plot.left, muted);
    plot.label(title, plot.left, top + 112, muted);
  }
}

let liveTimeline;

async function updateTimeline() {
  const [parent, { search }] = [document.getElementById("timeline"), location];
  const response = parent && (await fetch(`/timeline/recording${search}`).catch(() => null));
  if (!response?.ok) return;
  const recording = new Recording(await response.json());
  if (search !== location.search) return;
  if (liveTimeline) liveTimeline.update(recording);
  else liveTimeline = new LiveTimeline(parent, recording);
}
