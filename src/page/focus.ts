/**
 * Runs an update of the parent's children. If that moves or removes the focused element, the focus goes back to that
 * element, or else to the first button of its child or of the child that took its place, or else to `fallback`.
 */
export function keepFocus(parent: HTMLElement, fallback: HTMLElement, update: () => void): void {
  const focused = document.activeElement;
  const children = [...parent.children];
  const at = children.findIndex((child) => child.contains(focused));
  update();
  if (at === -1 || !(focused instanceof HTMLElement) || document.activeElement === focused) return;
  const child = children[at]?.isConnected ? children[at] : (parent.children[at] ?? parent.lastElementChild);
  const target = focused.isConnected ? focused : (child?.querySelector('button') ?? fallback);
  if (target === fallback) fallback.tabIndex = -1;
  target.focus({ preventScroll: true });
}
