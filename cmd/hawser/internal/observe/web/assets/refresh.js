// Reloads the page in place, and marks it as stale when that fails. It also filters the table of disks.
"use strict";

const interval = 5000;
const timeout = 10000;
const banner = document.getElementById("offline");
const diskFilter = document.getElementById("disk-filter");
let loaded = Date.now();
let loading = false;

function markStale(reason) {
  const time = document.querySelector("#updated time").textContent;
  banner.textContent = `This page is stale: it shows the state at ${time}. ${reason}`;
  banner.hidden = false;
  document.body.classList.add("stale");
  document.title = "stale · Hawser";
}

// Shows only the disks whose name or state contains every word of the filter.
function filterDisks(page) {
  const words = diskFilter.value.toLowerCase().split(/\s+/);
  for (const name of page.querySelectorAll("#disk-table td.name")) {
    const text = `${name.textContent} ${name.nextElementSibling.textContent}`.toLowerCase();
    name.parentElement.hidden = !words.every((word) => text.includes(word));
  }
  page.getElementById("no-disk").hidden = !diskFilter.value || page.querySelector("#disk-table tr:not([hidden]) td") !== null;
}

// Replaces a part, keeping its scroll positions. A part with selected text stays, so that it can be copied,
// and is dimmed once it is outdated. Health never stays.
function update(part, next) {
  part.removeAttribute("data-paused");
  if (part.isEqualNode(next)) return;
  const selection = getSelection();
  const selected = !selection.isCollapsed && selection.containsNode(part, true);
  if (selected && part.id !== "health") return part.setAttribute("data-paused", "");
  const offsets = [...part.querySelectorAll(".scroll")].map((e) => [e.scrollLeft, e.scrollTop]);
  part.replaceWith(next);
  next.querySelectorAll(".scroll").forEach((e, i) => e.scrollTo(...(offsets[i] ?? [0, 0])));
}

async function load() {
  // fetch rejects a relative URL if the page's own URL has a password.
  const response = await fetch(location.origin + location.pathname, { signal: AbortSignal.timeout(timeout) });
  if (response.status === 401) return markStale("The token has changed: reload the page.");
  if (!response.ok) return markStale(`The server returned HTTP ${response.status}. Retrying.`);
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  filterDisks(page);
  for (const part of document.querySelectorAll("[data-live]")) {
    const next = page.getElementById(part.id);
    if (!next) return location.reload(); // the server was upgraded
    update(part, next);
  }
  document.title = page.title;
  document.body.classList.remove("stale");
  banner.hidden = true;
  loaded = Date.now();
}

async function refresh() {
  if (banner.hidden && Date.now() - loaded > interval + timeout) markStale("Updating.");
  if (loading || document.hidden) return;
  loading = true;
  try {
    await load();
  } catch {
    markStale("This node is not responding. Retrying; the page of another node may work.");
  } finally {
    loading = false;
  }
}

diskFilter.hidden = false;
diskFilter.addEventListener("input", () => filterDisks(document));
setInterval(refresh, interval);
document.addEventListener("visibilitychange", refresh);
