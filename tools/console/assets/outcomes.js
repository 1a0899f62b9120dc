// Marks the listed records of aborted and open transactions, and asks again until each transaction has ended.

const OUTCOME_CHECK_MS = 250;
const OUTCOMES_PER_REQUEST = 100;
// The text and the tone of a mark, and the milliseconds until it is checked again.
const OUTCOME_MARKS = {
  Aborted: ["Aborted", "bad", Infinity],
  Open: ["Open", "warning", 1000],
  Unknown: ["Outcome unknown", "neutral", 10000],
};

function showOutcome(mark, outcome = "Unknown") {
  if (outcome === "Committed") return mark.remove();
  const [textContent, tone, pause] = OUTCOME_MARKS[outcome];
  Object.assign(mark, { textContent, className: `badge ${tone}`, dueAt: performance.now() + pause });
}

async function markOutcomes() {
  const isDue = (mark) => !document.hidden && (mark.dueAt ?? 0) <= performance.now();
  const due = [...document.querySelectorAll("[data-outcome]")].filter(isDue);
  for (const address of new Set(due.map((mark) => mark.dataset.outcome))) {
    const ofPartition = due.filter((mark) => mark.dataset.outcome === address);
    while (ofPartition.length) {
      const marks = ofPartition.splice(0, OUTCOMES_PER_REQUEST);
      const request = fetch(`${address}&offsets=${marks.map((mark) => mark.dataset.offset)}`);
      const outcomes = await request.then((response) => response.json()).catch(() => ({}));
      marks.forEach((mark) => showOutcome(mark, outcomes[mark.dataset.offset]));
    }
  }
  setTimeout(markOutcomes, OUTCOME_CHECK_MS);
}
