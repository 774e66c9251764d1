// TestLayoutInChromium serves this as the page's script. It reports on the layout in attributes of the body.
const broken = [];
const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
while (texts.nextNode()) {
  for (const word of texts.currentNode.data.matchAll(/\w+/g)) {
    const range = new Range();
    range.setStart(texts.currentNode, word.index);
    range.setEnd(texts.currentNode, word.index + word[0].length);
    if (new Set([...range.getClientRects()].map((r) => r.top)).size > 1) broken.push(word[0]);
  }
}
const scrolls = (e) => e.scrollWidth > e.clientWidth;
document.body.dataset.broken = broken.join(" ");
const halfWidth = innerWidth >= 1200;
document.body.dataset.scrolls = scrolls(document.documentElement) || (halfWidth && [...document.querySelectorAll(":is(#exports, #quotas, #backups) .scroll")].some(scrolls));
document.body.dataset.runbook = document.querySelector("#health li a").href;
addEventListener("load", () => (document.body.dataset.chart = document.querySelector("#capacity img").naturalWidth > 0 ? "drawn" : "broken"));
