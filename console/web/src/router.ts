// The address of a page is in the fragment, which never reaches a server or its log.
import { signal } from "@preact/signals";

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function read() {
  const [path = "", query] = location.hash.slice(1).split("?");
  return { path: path.split("/").filter(Boolean).map(decode), query: new URLSearchParams(query) };
}

export const route = signal(read());
addEventListener("hashchange", () => (route.value = read()));

/** For example `href(["groups", name, "failover"], { at: "1:48211" })`. */
export function href(path: string[], query: Record<string, string> = {}): string {
  const search = new URLSearchParams(query).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

export function go(address: string): void {
  location.hash = address;
}

/** Changes the address without a new entry in the browser's history. */
export function replace(address: string): void {
  history.replaceState(null, "", address);
  route.value = read();
}

/** Keeps the address through a visit to the identity provider, which leads back to the first page. */
export function rememberAddress(): void {
  sessionStorage.setItem("address", location.hash);
}

export function restoreAddress(): void {
  const address = sessionStorage.getItem("address");
  sessionStorage.removeItem("address");
  if (address && !location.hash) replace(address);
}
