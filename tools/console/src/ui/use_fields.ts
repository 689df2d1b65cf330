import { type ChangeEvent, useState } from "react";

/** The text fields of a dialog for names, URLs and keys. Spaces at their ends come from pasting, and are not part of the values. */
export function useFields<Name extends string>(initial: Record<Name, string>) {
  const [typed, setTyped] = useState(initial);
  const trimmed = Object.entries<string>(typed).map(([name, text]) => [name, text.trim()]);
  const field = (name: Name) => ({
    value: typed[name],
    onChange: (event: ChangeEvent<HTMLInputElement | HTMLTextAreaElement>) => {
      const text = event.currentTarget.value;
      setTyped(before => ({ ...before, [name]: text }));
    },
    // Browsers ignore "off" for passwords, and would fill in the user's own secret key, which would then go to another server.
    autoComplete: name === "secretKey" ? "new-password" : "off",
    spellCheck: false,
  });
  return { values: Object.fromEntries(trimmed) as Record<Name, string>, field };
}
