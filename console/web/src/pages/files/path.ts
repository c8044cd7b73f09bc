// A name need not be UTF-8, so paths stay percent-encoded in the pages.

export const encode = (name: Uint8Array) =>
  String.fromCharCode(...name).replace(/[^\w./:-]/g, (c) => `%${c.charCodeAt(0).toString(16).padStart(2, "0")}`);
export const decode = (path: string) =>
  Uint8Array.from(path.match(/%[\da-f]{2}|./gi) ?? [], (c) =>
    c.length > 1 ? parseInt(c.slice(1), 16) : c.charCodeAt(0),
  );
export const text = (name: Uint8Array) => new TextDecoder().decode(name);
