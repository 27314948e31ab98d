// Sorts the table by the column whose title is clicked. Cells without a value always come last.
const titles = [...document.querySelectorAll("thead th")];
const body = document.querySelector("tbody");
const collator = new Intl.Collator(undefined, { numeric: true });

for (const [column, title] of titles.entries()) {
  title.addEventListener("click", () => {
    const sign = title.ariaSort === "ascending" ? -1 : 1;
    for (const other of titles) other.ariaSort = null;
    title.ariaSort = sign > 0 ? "ascending" : "descending";

    const hasNumbers = title.classList.contains("number");
    const compare = hasNumbers ? (a, b) => parseFloat(a) - parseFloat(b) : collator.compare;
    const isEmpty = (text) => (hasNumbers ? Number.isNaN(parseFloat(text)) : text === "");
    const rows = [...body.rows].sort((left, right) => {
      const [a, b] = [left, right].map((row) => row.cells[column].textContent);
      return isEmpty(a) - isEmpty(b) || sign * compare(a, b) || 0;
    });
    body.append(...rows);
  });
}
