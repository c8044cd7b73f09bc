// Uses the recovery key in the browser, as `redoubt key verify` does on its computer, so that the key is never sent.
// internal/base/secret/identity.go wraps the site's key, in the format of https://age-encryption.org/v1.
import { chacha20poly1305 } from "@noble/ciphers/chacha.js";
import { base64nopad, bech32 } from "@scure/base";

type Bytes = Uint8Array<ArrayBuffer>;

const { subtle } = crypto;
const utf8 = (text: string) => new TextEncoder().encode(text);
const join = (...parts: ArrayLike<number>[]) => new Uint8Array(parts.flatMap((part) => Array.from(part)));

/** What precedes an X25519 private key in PKCS #8. */
const pkcs8 = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x6e, 4, 0x22, 4, 0x20];

async function x25519(secret: Bytes, point: Bytes): Promise<Bytes> {
  const own = await subtle.importKey("pkcs8", join(pkcs8, secret), "X25519", false, ["deriveBits"]);
  const other = await subtle.importKey("raw", point, "X25519", false, []);
  return new Uint8Array(await subtle.deriveBits({ name: "X25519", public: other }, own, 256));
}

async function hkdf(secret: Uint8Array, salt: Uint8Array, info: string): Promise<Bytes> {
  const key = await subtle.importKey("raw", join(secret), "HKDF", false, ["deriveBits"]);
  const how = { name: "HKDF", hash: "SHA-256", salt: join(salt), info: utf8(info) };
  return new Uint8Array(await subtle.deriveBits(how, key, 256));
}

async function authenticate(secret: Bytes, tag: Uint8Array, data: Uint8Array): Promise<void> {
  const key = await subtle.importKey("raw", secret, { name: "HMAC", hash: "SHA-256" }, false, ["verify"]);
  if (!(await subtle.verify("HMAC", key, join(tag), join(data)))) throw new Error("wrong HMAC");
}

export interface RecoveryKey {
  text: string;
  secret: Bytes;
  point: Bytes;
  /** As RecoveryKey.public_key of the API has it. */
  publicKey: string;
}

/** Finds the key in a text such as a saved printout. It ignores case, spaces, line breaks and what UTF-16 adds. */
export async function readKey(saved: string): Promise<RecoveryKey> {
  const letters = saved.toUpperCase().replace(/[^0-9A-Z]+/g, "");
  const [found, another] = new Set(letters.match(/(?<=AGESECRETKEY)1[0-9A-Z]{58}/g));
  if (!found)
    throw new Error("No complete key was found. A key is AGE-SECRET-KEY-1 followed by 58 letters and digits.");
  if (another) throw new Error("There are several different keys instead of one.");
  const text = `AGE-SECRET-KEY-${found}`;
  const words = bech32.decodeUnsafe(text)?.words;
  const bytes = words && bech32.fromWordsUnsafe(words);
  if (!bytes) throw new Error("The key contains a typing error. Keys have no letters B, I or O after AGE-SECRET-KEY.");
  const secret = join(bytes);
  const point = await x25519(secret, join([9], new Uint8Array(31))).catch(() => {
    throw new Error("This browser cannot use X25519 keys. Use a newer one, or the equivalent command.");
  });
  return { text, secret, point, publicKey: bech32.encode("age", bech32.toWords(point)) };
}

/** The header of an age file for one X25519 recipient. */
const header = /^(age-encryption\.org\/v1\n-> X25519 (\S{43})\n(\S{43})\n---) (\S{43})\n/;

/** Returns the site's key from an age file of one chunk, after checking that the recovery key's owner wrapped it. */
export async function unwrap(key: RecoveryKey, file: Uint8Array): Promise<Uint8Array> {
  const none = new Uint8Array();
  try {
    const [head = "", signed = "", ...encoded] = header.exec(new TextDecoder("latin1").decode(file)) ?? [];
    const [share = none, body = none, mac = none] = encoded.map((field) => join(base64nopad.decode(field)));
    const wrapping = await hkdf(
      await x25519(key.secret, share),
      join(share, key.point),
      "age-encryption.org/v1/X25519",
    );
    const fileKey = chacha20poly1305(wrapping, new Uint8Array(12)).decrypt(body);
    await authenticate(await hkdf(fileKey, none, "header"), mac, utf8(signed));

    const payload = file.subarray(head.length);
    const lastChunk = join(new Uint8Array(11), [1]);
    const payloadKey = await hkdf(fileKey, payload.subarray(0, 16), "payload");
    const plain = chacha20poly1305(payloadKey, lastChunk).decrypt(payload.subarray(16));
    const siteKey = plain.subarray(0, 32);
    await authenticate(
      await hkdf(utf8(key.text), none, "redoubt wrapped key authentication"),
      plain.subarray(32),
      siteKey,
    );
    return siteKey;
  } catch {
    throw new Error("The site's wrapped key is damaged or forged.");
  }
}
