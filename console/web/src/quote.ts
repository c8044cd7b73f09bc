// Command lines for a POSIX shell.

/** The arguments that follow `redoubt`. */
export type Args = string[];

/** Makes flags of an object. True gives the bare flag, a list repeats it, and an empty or false value gives nothing. */
export const flags = (of: Record<string, string | string[] | boolean | undefined>): Args =>
  Object.entries(of).flatMap(([name, value]) =>
    [value].flat().flatMap((each) => (!each ? [] : each === true ? [`--${name}`] : [`--${name}`, each])),
  );

/** The last arguments of a command, which must not be taken for flags. */
export const operands = (...words: string[]): Args => (words.some((w) => w.startsWith("-")) ? ["--", ...words] : words);

/** Labels as the values of `--label`. */
export const pairs = (labels: Record<string, string>) => Object.entries(labels).map((label) => label.join("="));

/** Characters that a terminal would act on, or that a reader could not see. */
const hidden = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

const octal = (text: string) =>
  [...new TextEncoder().encode(text)].map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");

function quote(word: string): string {
  if (/^[\w@%+:,./-][\w@%+:,./=-]*$/.test(word)) return word;
  if (word.search(hidden) < 0) return `'${word.replaceAll("'", `'\\''`)}'`;
  return `$'${word.replace(/['\\]/g, "\\$&").replace(hidden, octal)}'`;
}

export const commandLine = (args: Args) => ["sudo", "redoubt", ...args].map(quote).join(" ");
