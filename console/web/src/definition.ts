// The YAML text of a policy or plan, edited in place so that its comments and other keys survive.
import {
  type Document,
  isCollection,
  isMap,
  isNode,
  isPair,
  isScalar,
  isSeq,
  parseDocument,
  Scalar,
  visit,
  YAMLMap,
  YAMLSeq,
} from "yaml";

export type Path = (string | number)[];

/** Texts that every YAML parser reads alike without quotes. */
const plain = /^(?!null$)\w[\w.,=/?-]*( \w[\w.,=/?-]*)*$/i;

/** A cleared value stays in the tree, so that it has its old place and comments if it is typed again. */
const isCleared = (node: unknown) => isScalar(node) && node.value === undefined;

export class Definition {
  /** The keys that were given an empty list. It overrides other policies, so an undone edit must bring it back. */
  private readonly emptyLists: string[];

  private constructor(private readonly doc: Document) {
    const pairs = isMap(doc.contents) ? doc.contents.items : [];
    this.emptyLists = pairs.filter(({ value }) => isSeq(value) && !value.items.length).map(({ key }) => String(key));
  }

  /** Returns undefined for a text that a form could not edit without loss. */
  static parse(text: string): Definition | undefined {
    // Like the daemon, the failsafe schema takes each value as it is written: a group named 007 keeps its name.
    const doc = parseDocument(text.replace(/\r\n?/g, "\n"), { schema: "failsafe" });
    let usable = !doc.errors.length && isMap(doc.contents);
    visit(doc, { Alias: () => void (usable = false) });
    return usable ? new Definition(doc) : undefined;
  }

  has(path: Path): boolean {
    return this.doc.getIn(path) !== undefined;
  }

  get(path: Path): string {
    const value = this.doc.getIn(path);
    return typeof value === "string" ? value : "";
  }

  /** The items of a list. Each keeps its identity when it is edited or moved. */
  items(path: Path): unknown[] {
    const list = this.doc.getIn(path);
    return isSeq(list) ? list.items : [];
  }

  words(path: Path): string[] {
    return this.items(path).flatMap((_, i) => this.get([...path, i]) || []);
  }

  entries(path: Path): Record<string, string> {
    const map = this.doc.getIn(path);
    const keys = isMap(map) ? map.items.filter(({ value }) => !isCleared(value)).map(({ key }) => String(key)) : [];
    return Object.fromEntries(keys.map((key) => [key, this.get([...path, key])]));
  }

  /** Sets a single value, or clears it. */
  set(path: Path, value: string | undefined): void {
    const node = this.ensure(path, isScalar, new Scalar(value));
    node.value = value;
    node.type = plain.test(value ?? "") ? "PLAIN" : "QUOTE_DOUBLE";
  }

  /** Sets a list whose order does not matter. */
  setWords(path: Path, words: string[]): void {
    for (const i of this.items(path).keys())
      if (!words.includes(this.get([...path, i]))) this.set([...path, i], undefined);
    for (const word of words) if (!this.words(path).includes(word)) this.append(path, word);
  }

  append(path: Path, item: string | Record<string, string>): void {
    const at = [...path, this.items(path).length];
    if (typeof item === "string") this.set(at, item);
    else for (const [key, value] of Object.entries(item)) this.set([...at, key], value);
  }

  /** Moves an item of a list with its comments, or removes it if there is no destination. */
  move(path: Path, from: number, to?: number): void {
    const list = this.ensure(path, isSeq, new YAMLSeq());
    const [first] = list.items;
    if (to !== undefined && isNode(first) && !first.commentBefore) {
      // The parser attaches the comment above the first item to the list.
      first.commentBefore = list.commentBefore;
      list.commentBefore = undefined;
    }
    const moved = list.items.splice(from, 1);
    if (to !== undefined) list.items.splice(to, 0, ...moved);
    if (!list.items.length) this.set(path, undefined); // An empty list would override other policies.
  }

  /** Returns the node at path. If it is missing or of another kind, fresh takes its place. */
  private ensure<T extends Scalar | YAMLMap | YAMLSeq>(path: Path, fits: (node: unknown) => boolean, fresh: T): T {
    const old = this.doc.getIn(path, true);
    if (fits(old)) return old as T;
    if (isNode(old)) Object.assign(fresh, { comment: old.comment, commentBefore: old.commentBefore });
    const [parent, key] = [path.slice(0, -1), path.at(-1)];
    if (typeof key === "number") this.ensure(parent, isSeq, new YAMLSeq()).set(key, fresh);
    else this.ensure(parent, isMap, new YAMLMap()).set(key, fresh);
    return fresh;
  }

  /** The text without the cleared values, whose comments move to its end. */
  toString(): string {
    const doc = this.doc.clone();
    const comments = [doc.comment];
    prune(doc.contents, comments);
    for (const key of this.emptyLists) if (!doc.has(key)) doc.set(key, new YAMLSeq());
    doc.comment = comments.filter(Boolean).join("\n") || null;
    return doc.toString({ lineWidth: 0, flowCollectionPadding: false, doubleQuotedAsJSON: true });
  }
}

/** Removes the cleared values below a node, collects their comments, and reports whether that emptied the node. */
function prune(node: unknown, comments: unknown[]): boolean {
  if (!isCollection(node) || !node.items.length) return isCleared(node);
  node.items = node.items.filter((item) => {
    // An emptied item of a list stays, because the form still shows it.
    if (!prune(isPair(item) ? item.value : item, comments) || isMap(item)) return true;
    for (const part of isPair(item) ? [item.key, item.value] : [item])
      if (isNode(part)) comments.push(part.commentBefore, part.comment);
    return false;
  });
  return !node.items.length;
}
