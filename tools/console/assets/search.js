// The results of the Messages page, which arrive as server-sent events, and the details of a record.

// Returns whether a record is listed before another. A rank is a list of numbers.
function ranksBefore(one, other) {
  const index = one.findIndex((number, index) => number !== other[index]);
  return index >= 0 && one[index] < other[index];
}

// The server keeps the same records, so it sends only those that are new.
function addRecords(list, hits, limit) {
  let next = list.firstElementChild;
  for (const [rank, html] of hits) {
    while (next && ranksBefore(next.rank, rank)) next = next.nextElementSibling;
    list.insertBefore(Object.assign(fragment(html).firstElementChild, { rank }), next);
  }
  while (list.childElementCount > limit) list.lastElementChild.remove();
}

function startSearch() {
  const results = document.querySelector("[data-search]");
  if (!results) return;
  const part = (selector) => results.querySelector(selector);
  const [status, notices, list] = ["#search-status", "#search-notices", "#records"].map(part);
  const events = new EventSource(results.dataset.search);
  const end = (state, text) => {
    // Otherwise the browser would connect again, and start the search over.
    events.close();
    results.dataset.state = state;
    status.textContent = text;
    status.role = "status";
    results.querySelectorAll("progress, #stop").forEach((control) => (control.hidden = true));
  };
  markOutcomes();
  let shownNotices = "";
  let found = "";
  events.onmessage = ({ data }) => {
    const event = JSON.parse(data);
    addRecords(list, event.hits, Number(results.dataset.limit));
    status.textContent = event.status;
    found = event.found;
    if (part("progress")) part("progress").value = event.progress ?? 0;
    if (event.notices !== shownNotices) notices.replaceChildren(fragment((shownNotices = event.notices)));
    if (!event.done) return;
    end("done", event.status);
    if (part("#more")) part("#more").hidden = !event.full;
    if (part("#looser")) part("#looser").hidden = list.childElementCount > 0;
  };
  events.onerror = () => end("failed", `The connection to the console was lost. ${status.textContent}`);
  part("#stop").onclick = () => end("stopped", `Stopped: ${found}`);
  list.addEventListener("toggle", ({ target }) => loadDetails(target), true);
  list.addEventListener("click", ({ target }) => target.dataset.view && showView(target));
}

async function loadDetails(record) {
  const details = record.querySelector("[data-load]");
  if (record.open) details.replaceChildren(fragment((await call(details.dataset.load)).html));
}

function showView(button) {
  const [viewer, { view }] = [button.closest(".viewer"), button.dataset];
  viewer.querySelectorAll("[data-view]").forEach((other) => (other.ariaPressed = String(other === button)));
  viewer.querySelectorAll("[data-pane]").forEach((pane) => (pane.hidden = pane.dataset.pane !== view));
}
