// Keeps a page up to date: fetches it again each second, and patches what differs.
//
// The templates mark their elements:
//   data-keep        a script owns the children, so a refresh leaves them alone
//   data-filter      a form that filters the page as the user types
//   data-when        "name=value": shown only while that field of its form has that value
//   data-unless      the name of a checkbox: shown only while that is not checked
//   data-chart       the data of a chart (charts.js)
//   data-search      the URL of a search's events; data-load, that of a record's details (search.js)
//   data-copy-view   a button that copies the visible view of a key or a value, or its data-decoded (search.js)
//   data-outcome     the URL of the outcome of the transactional record at data-offset (outcomes.js)
//   data-dialog      the URL of a dialog; data-run, that of an action without one; data-copy, a text (actions.js)

const REFRESH_MS = 1000;
let refreshes = 0;

// Parses HTML from the console, which has escaped every name and value in it.
function fragment(html) {
  return Object.assign(document.createElement("template"), { innerHTML: html }).content;
}

// Makes `node` equal to `wanted`, and keeps the elements that can stay, with their focus and what the user has typed.
function patch(node, wanted) {
  if (node.nodeName !== wanted.nodeName) return node.replaceWith(wanted);
  if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.nodeValue !== wanted.nodeValue) node.nodeValue = wanted.nodeValue;
    return;
  }
  const isKept = node.hasAttribute("data-keep");
  if (isKept !== wanted.hasAttribute("data-keep")) return node.replaceWith(wanted);
  for (const name of node.getAttributeNames()) if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of wanted.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  if (isKept) return;
  const [children, others] = [[...node.childNodes], [...wanted.childNodes]];
  others.forEach((other, index) => (children[index] ? patch(children[index], other) : node.append(other)));
  children.slice(others.length).forEach((child) => child.remove());
}

async function refresh() {
  const [number, address] = [++refreshes, new URL(location)];
  address.searchParams.set("refresh", "1");
  let page;
  let problem = "The console does not respond, so this page is out of date. Has gregor stopped?";
  try {
    const response = await fetch(address, { signal: AbortSignal.timeout(10000) });
    const text = await response.text();
    if (isHtml(response)) page = new DOMParser().parseFromString(text, "text/html");
    else problem = `This page is out of date: ${text}.`;
  } catch {
    // The page says so below.
  }
  if (number !== refreshes) return;
  if (!page) return Object.assign(document.getElementById("disconnected"), { textContent: problem, hidden: false });
  for (const id of ["top", "content"]) patch(document.getElementById(id), page.getElementById(id));
  drawCharts();
  await updateTimeline();
}

async function refreshWhileVisible() {
  try {
    if (!document.hidden) await refresh();
  } finally {
    setTimeout(refreshWhileVisible, REFRESH_MS);
  }
}

function showFields(form) {
  for (const field of form.querySelectorAll("[data-when]")) {
    const [name, value] = field.dataset.when.split("=");
    field.hidden = form.elements[name].value !== value;
    field.querySelector("input").disabled = field.hidden;
  }
  for (const field of form.querySelectorAll("[data-unless]")) field.hidden = form.elements[field.dataset.unless].checked;
}

function filter(form) {
  const fields = [...new FormData(form)].filter(([, value]) => value);
  history.replaceState(null, "", location.pathname + (fields.length ? `?${new URLSearchParams(fields)}` : ""));
  refresh();
}

document.addEventListener("input", ({ target: { form } }) => {
  if (form) showFields(form);
  if (form?.matches("[data-filter]")) filter(form);
});

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.target.matches("input, textarea, select") || dialog.open) return;
  event.preventDefault();
  (document.querySelector("main [type=search]") ?? document.querySelector("[type=search]")).focus();
});

document.querySelectorAll("form").forEach(showFields);
drawCharts();
startSearch();
updateTimeline();
showSavedToast();
setTimeout(refreshWhileVisible, REFRESH_MS);
