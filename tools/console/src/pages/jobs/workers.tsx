import { Badge, Table, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { getWorkers } from "../../admin/client";
import type { Worker } from "../../admin/types";
import { ErrorNotice } from "../../ui/error_notice";
import { formatCount, formatDuration } from "../../ui/format";
import { unlessRefused } from "../../ui/queries";
import { Section } from "../../ui/section";

const REFRESH_MS = 5000;

export function WorkerSection() {
  const { data, error, refetch } = useQuery({
    queryKey: ["workers"],
    queryFn: getWorkers,
    refetchInterval: unlessRefused(REFRESH_MS),
  });
  return (
    <Section title="Workers" about="What the nodes do by themselves. Work that fails is tried again.">
      {error && <ErrorNotice error={error} what="see the workers" retry={refetch} />}
      {data && data.unreported.length > 0 && (
        <Text size="sm">These nodes have not reported their workers: {data.unreported.join(", ")}</Text>
      )}
      {data && (
        <Table.ScrollContainer minWidth={560} type="native" tabIndex={0}>
          <Table aria-label="Workers">
            <Table.Thead>
              <Table.Tr>
                <Table.Th>Worker</Table.Th>
                <Table.Th>State</Table.Th>
                <Table.Th>Last run</Table.Th>
                <Table.Th>Errors</Table.Th>
                <Table.Th>Last error</Table.Th>
              </Table.Tr>
            </Table.Thead>
            <Table.Tbody>
              {data.workers.map(worker => (
                <WorkerRow key={worker.name} worker={worker} />
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
    </Section>
  );
}

function WorkerRow({ worker: { name, state, lastRunSeconds, errors, lastError } }: { worker: Worker }) {
  return (
    <Table.Tr>
      <Table.Td>{name}</Table.Td>
      <Table.Td>
        <Badge variant="light" color={state === "busy" ? "blue" : "gray"}>
          {state}
        </Badge>
      </Table.Td>
      <Table.Td>{lastRunSeconds === null ? "not yet" : ago(lastRunSeconds)}</Table.Td>
      <Table.Td>{formatCount(errors)}</Table.Td>
      <Table.Td>
        {lastError && `${ago(lastError.seconds)}${lastError.node && ` on ${lastError.node}`}: ${lastError.text}`}
      </Table.Td>
    </Table.Tr>
  );
}

function ago(seconds: number): string {
  return seconds === 0 ? "just now" : `${formatDuration(seconds)} ago`;
}
