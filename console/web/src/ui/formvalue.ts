// A value that follows from the fields of a form.
import type { RefObject } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";

/**
 * Returns `of` for the current fields of the form that is, or contains, the element. It returns undefined while `of`
 * throws: submitting the form shows that error.
 */
export function useFormValue<T>(place: RefObject<HTMLElement>, of?: (fields: FormData) => T): T | undefined {
  const [edits, setEdits] = useState(0);
  const [value, setValue] = useState<T>();
  const form = () => place.current!.closest("form")!;

  useLayoutEffect(() => {
    // An edit can add, remove or set other fields, and those changes are rendered after its event.
    const edited = () => setEdits((n) => n + 1);
    const observer = new MutationObserver(edited);
    observer.observe(form(), { subtree: true, childList: true, attributeFilter: ["value", "name", "disabled"] });
    form().addEventListener("input", edited);
    return () => observer.disconnect();
  }, []);

  useLayoutEffect(() => {
    try {
      setValue(of?.(new FormData(form())));
    } catch {
      setValue(undefined);
    }
  }, [edits, of]);

  return value;
}
