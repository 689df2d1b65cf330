import { Table, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { getStalls } from "../../admin/client";
import type { StallCause } from "../../admin/types";
import { ErrorNotice } from "../../ui/error_notice";
import { formatCount, formatMicros } from "../../ui/format";
import { unlessRefused } from "../../ui/queries";
import { Section } from "../../ui/section";

const CAUSES_SHOWN = 5;

export function StallSection() {
  const { data, error, refetch } = useQuery({
    queryKey: ["stalls"],
    queryFn: getStalls,
    refetchInterval: unlessRefused(10_000),
  });
  if (error) return <ErrorNotice error={error} what="see the stalls" retry={refetch} />;
  if (!data || data.causes.length === 0) return null;
  return (
    <Section
      title="Main causes of stalls"
      about="A core or a log took more than 10 ms. Counted since the nodes started."
    >
      {data.unreported.length > 0 && (
        <Text size="sm">These nodes have not reported their stalls: {data.unreported.join(", ")}</Text>
      )}
      <Table.ScrollContainer minWidth={560} type="native" tabIndex={0}>
        <Table aria-label="Stalls">
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Stalled</Table.Th>
              <Table.Th>Cause</Table.Th>
              <Table.Th>Count</Table.Th>
              <Table.Th>Total</Table.Th>
              <Table.Th>Longest</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {data.causes.slice(0, CAUSES_SHOWN).map(stalls => (
              <Row key={`${stalls.node} ${stalls.kind} ${stalls.cause}`} stalls={stalls} />
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
    </Section>
  );
}

function Row({ stalls: { node, kind, cause, count, totalUs, longest } }: { stalls: StallCause }) {
  return (
    <Table.Tr>
      <Table.Td>
        {kind === "turn" ? "Core" : "Log"}
        {node && ` on ${node}`}
      </Table.Td>
      <Table.Td>{cause}</Table.Td>
      <Table.Td>{formatCount(count)}</Table.Td>
      <Table.Td>{formatMicros(totalUs)}</Table.Td>
      <Table.Td style={{ overflowWrap: "anywhere" }}>
        {formatMicros(longest.us)} on {longest.location}: {longest.details}
      </Table.Td>
    </Table.Tr>
  );
}
