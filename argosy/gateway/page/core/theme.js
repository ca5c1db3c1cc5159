// Light or dark: as the system has it, until the user chooses.

const KEY = "argosy-theme";
const system = matchMedia("(prefers-color-scheme: dark)");
const root = document.documentElement;

const isDark = () => (root.dataset.theme ? root.dataset.theme === "dark" : system.matches);

export function restoreTheme() {
  try {
    root.dataset.theme = localStorage.getItem(KEY) ?? "";
  } catch {
    // the browser forbids storage
  }
}

export function toggleTheme() {
  root.dataset.theme = isDark() === system.matches ? (system.matches ? "light" : "dark") : "";
  try {
    localStorage.setItem(KEY, root.dataset.theme);
  } catch {
    // the choice lasts until the page is closed
  }
}
