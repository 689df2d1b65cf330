/** Warnings and errors in the logs of the nodes, as the admin API returns them: time, level, module and text in one line. */

import type { LogWarning } from "./types";

export interface LogLine {
  node: string;
  /** As it was sent. */
  line: string;
  /** Undefined if the line has another form, for example that of a later version. */
  time?: Date;
  isError: boolean;
  text: string;
}

/** The newest ones first. */
export function logLines(warnings: LogWarning[]): LogLine[] {
  // Each line begins with its time, and all times have the same length.
  const sorted = [...warnings].sort((a, b) => (a.text < b.text ? 1 : a.text > b.text ? -1 : 0));
  return sorted.map(({ node, text: line }) => {
    const [, time, level, text] = line.match(/^(\S+Z) (WARN|ERROR) [\w:]+: (.*)$/s) ?? [];
    return { node, line, time: time ? new Date(time) : undefined, isError: level === "ERROR", text: text ?? line };
  });
}
