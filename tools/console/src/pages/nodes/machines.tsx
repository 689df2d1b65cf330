import { Text } from "@mantine/core";
import type { MachineInfo } from "../../admin/types";
import { formatBytes } from "../../ui/format";
import { Section } from "../../ui/section";

/** The I/O back ends, and what nodes give up. Each line is shown once, with its nodes unless all report it. */
export function Machines({ machines, cachedBytes }: { machines: MachineInfo[]; cachedBytes: number }) {
  const lines = new Map<string, (string | null)[]>();
  for (const { node, io, ioReason, concessions } of machines) {
    for (const line of [`I/O: ${io} (${ioReason})`, ...concessions.map(text => `Limited: ${text}`)]) {
      lines.set(line, [...(lines.get(line) ?? []), node]);
    }
  }
  return (
    <Section title="I/O and limits">
      {[...lines].map(([line, nodes]) => (
        <Text key={line} size="sm" style={{ overflowWrap: "anywhere" }}>
          {line}.{nodes.length < machines.length && ` On ${nodes.join(", ")}.`}
        </Text>
      ))}
      {cachedBytes > 0 && <Text size="sm">Cache: {formatBytes(cachedBytes)} of objects in memory.</Text>}
    </Section>
  );
}
