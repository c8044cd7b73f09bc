// Reads a file of a recovery point, and decodes it if it is text.
import { openDownload } from "../../api";
import { download } from "../../session";

/** The size of the largest file that is shown or compared. */
export const maxSize = 2 << 20;

export interface Text {
  /** A byte that is not valid UTF-8 is kept as the lone surrogate invalidByte + byte. */
  text: string;
  encoding: string;
  /** Absent if the text has no line end. */
  lineEnds?: "LF" | "CRLF" | "mixed";
}

export const invalidByte = 0xdc00;

/** An SQLite database comes in an archive with its log, unless `&alone` is added. */
export const downloadAddress = (group: string, at: string, path: string) =>
  `${download("file", { group, at })}&path=${path}`;

/** Returns the content of a file, or null if it is larger than maxSize. */
export async function readFile(address: string, signal: AbortSignal): Promise<Uint8Array | null> {
  const response = await openDownload(address, signal);
  const reader = response.body!.getReader();
  const content = new Uint8Array(maxSize);
  // A reverse proxy may remove the length, so the bytes are counted as well.
  const announced = Number(response.headers.get("Content-Length"));
  for (let size = 0; announced <= maxSize;) {
    const { done, value } = await reader.read().catch(() => {
      throw new Error("The download of the file was interrupted. Reload the page to try again.");
    });
    if (done) return content.slice(0, size);
    if (size + value.length > maxSize) break;
    content.set(value, size);
    size += value.length;
  }
  await reader.cancel();
  return null;
}

/** Returns undefined for binary content, which is content with a NUL character. */
export function decodeText(content: Uint8Array): Text | undefined {
  const decoded = decodeUTF16(content) ?? (content.includes(0) ? undefined : decodeUTF8(content));
  if (!decoded || decoded.text.includes("\0")) return undefined;
  const [crlf, lf] = [decoded.text.includes("\r\n"), /(?<!\r)\n/.test(decoded.text)];
  return { ...decoded, lineEnds: crlf && lf ? "mixed" : crlf ? "CRLF" : lf ? "LF" : undefined };
}

function decodeStrictly(content: Uint8Array, encoding: string): Text | undefined {
  try {
    return { text: new TextDecoder(encoding, { fatal: true }).decode(content), encoding };
  } catch {
    return undefined;
  }
}

function decodeUTF16(content: Uint8Array): Text | undefined {
  if (content[0] === 0xff && content[1] === 0xfe) return decodeStrictly(content, "UTF-16LE");
  if (content[0] === 0xfe && content[1] === 0xff) return decodeStrictly(content, "UTF-16BE");
  return undefined;
}

/** Matches a valid UTF-8 sequence of several bytes (RFC 3629, section 4), or else one byte that is not ASCII. */
const sequence =
  /(?:[\xc2-\xdf]|\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|(?:[\xe1-\xec\xee\xef]|\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf])[\x80-\xbf]|[\x80-\xff]/g;

function decodeUTF8(content: Uint8Array): Text {
  const valid = decodeStrictly(content, "UTF-8");
  const marked = content[0] === 0xef && content[1] === 0xbb && content[2] === 0xbf;
  if (valid) return marked ? { ...valid, encoding: "UTF-8 with a byte order mark" } : valid;
  // TextDecoder would turn all invalid bytes into the same character, and so hide changes among them.
  const decoder = new TextDecoder("UTF-8", { ignoreBOM: true });
  const text = Array.from(content, (byte) => String.fromCharCode(byte))
    .join("")
    .replace(sequence, ({ length }, at: number) =>
      length > 1 ? decoder.decode(content.subarray(at, at + length)) : String.fromCharCode(invalidByte + content[at]!),
    );
  return { text, encoding: "not valid UTF-8" };
}
