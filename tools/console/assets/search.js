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
    if (event.more) showPager(results, event.next);
    if (part("#looser")) part("#looser").hidden = list.childElementCount > 0;
  };
  events.onerror = () => end("failed", `The connection to the console was lost. ${status.textContent}`);
  part("#stop").onclick = () => end("stopped", `Stopped: ${found}`);
  list.addEventListener("toggle", ({ target }) => loadDetails(target), true);
  list.addEventListener("click", ({ target }) => {
    if (target.dataset.view) showView(target);
    if (target.matches("[data-copy-view]")) copyText(target, textToCopy(target));
  });
}

// Offers the records after this page. There is no address for the next page if it would be too long.
function showPager(results, address) {
  if (address) results.querySelector("#next").href = address;
  results.querySelectorAll(address ? "#next, #more" : "#no-next, #more").forEach((link) => (link.hidden = false));
}

async function loadDetails(record) {
  const details = record.querySelector("[data-load]");
  if (record.open) details.replaceChildren(fragment((await call(details.dataset.load)).html));
}

const visiblePane = (button) => button.closest(".viewer").querySelector("[data-pane]:not([hidden])");

// What a schema has decoded is copied in the form that can be produced again.
function textToCopy(button) {
  const pane = visiblePane(button);
  return pane.dataset.pane === "Hex" ? pane.textContent : (button.dataset.decoded ?? pane.textContent);
}

function showView(button) {
  const [viewer, { view }] = [button.closest(".viewer"), button.dataset];
  viewer.querySelectorAll("[data-view]").forEach((other) => (other.ariaPressed = String(other === button)));
  viewer.querySelectorAll("[data-pane]").forEach((pane) => (pane.hidden = pane.dataset.pane !== view));
  // A view that omits bytes ends with a note, and must not be copied as if it were whole.
  viewer.querySelector("[data-copy-view]").hidden = visiblePane(button).childElementCount > 0;
}
