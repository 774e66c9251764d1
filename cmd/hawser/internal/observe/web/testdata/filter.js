// TestDiskFilterInChromium appends this to the page's script. It reports the visible disks in attributes of the body.
const visibleDisks = () => [...document.querySelectorAll("#disk-table td.name")].filter((cell) => cell.offsetParent).length;
function countWith(text) {
  diskFilter.value = text;
  diskFilter.dispatchEvent(new Event("input"));
  return visibleDisks();
}
document.body.dataset.counts = ["", "node07", "DOWN", "node07 /disk/17", "nothing", "node11"].map(countWith).join(" ");
const saysNoMatch = (text) => (countWith(text), !document.getElementById("no-disk").hidden);
document.body.dataset.noMatch = ["", "nothing", "node11"].map(saysNoMatch).join(" ");
document.querySelector("#disk-table td.n").textContent = "outdated"; // so that the reload replaces the table
diskFilter.focus();
load().then(() => {
  const replaced = document.querySelector("#disk-table td.n").textContent !== "outdated";
  document.body.dataset.reloaded = `${replaced} ${visibleDisks()} ${document.activeElement.id}`;
  const heading = () => document.querySelector("#health h2");
  heading().textContent = "outdated";
  getSelection().selectAllChildren(heading());
  return load().then(() => (document.body.dataset.selectedHealth = heading().textContent));
});
