// Lets every module ask for the page to be drawn again; requests that come together are served once.

let draw = () => {};
let isDue = false;

export function onRedraw(callback) {
  draw = callback;
}

export function redraw() {
  if (isDue) return;
  isDue = true;
  setTimeout(() => {
    isDue = false;
    draw();
  }, 16);
}
