import { Alert, Skeleton, Stack, Table, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { changeTopology } from "../admin/client";
import { toleratedText } from "../admin/failures";
import type { Outcome, TopologyChange, TopologyMoves } from "../admin/types";
import { ActionModal } from "./action_modal";
import { ErrorNotice } from "./error_notice";
import { formatBytes, formatCount, plural } from "./format";

/** A change that is planned, and how its dialog names it. */
export interface PlannedChange {
  title: string;
  action: string;
  explanation: string;
  change: TopologyChange;
}

/**
 * Shows what a change would move before it is made. The server repeats the dry run's checks when it makes the change, and the
 * console never accepts a loss. So an outdated dry run cannot cost data.
 */
export function TopologyDialog({ planned, onClose }: { planned: PlannedChange; onClose: () => void }) {
  const { title, action, explanation, change } = planned;
  const dryRun = useQuery({
    queryKey: ["dry-run", change],
    queryFn: () => changeTopology(change, true),
    gcTime: 0,
    meta: { isFixed: true },
    staleTime: Infinity,
  });
  return (
    <ActionModal
      title={title}
      action={action}
      size="lg"
      isDangerous={"loseDisks" in change}
      isDisabled={!dryRun.data}
      onConfirm={() => changeTopology(change, false)}
      onClose={onClose}
    >
      <Text size="sm">{explanation}</Text>
      {dryRun.isPending && <Skeleton h={80} />}
      {dryRun.error && <ErrorNotice error={dryRun.error} what="make this change" />}
      {dryRun.data && <Moves moves={dryRun.data} />}
    </ActionModal>
  );
}

const MOVES_SHOWN = 100;

function outcomeText({ capacityBefore, capacityAfter, tolerates }: Outcome): string | undefined {
  const isKnown = capacityBefore !== null && capacityAfter !== null;
  const fits =
    isKnown && `${formatBytes(capacityAfter)} of objects fit on all disks, now ${formatBytes(capacityBefore)}.`;
  const texts = [fits, tolerates && toleratedText(tolerates)].filter(Boolean);
  return texts.length ? `Afterwards: ${texts.join(" ")}` : undefined;
}

export function Moves({ moves: { moves, nodesMayFail, outcome, partitionsAfterSplits } }: { moves: TopologyMoves }) {
  if (moves.length === 0) return <Alert color="gray">No data has to move.</Alert>;
  const places = moves.reduce((sum, move) => sum + move.places, 0);
  const isKnown = moves.every(move => move.bytesAtMost !== null);
  const bytes = moves.reduce((sum, move) => sum + (move.bytesAtMost ?? 0), 0);
  return (
    <Stack gap="xs">
      <Text size="sm" fw={600}>
        {plural(places, "piece")} {places === 1 ? "moves" : "move"}
        {isKnown && `, at most ${formatBytes(bytes)}`}
      </Text>
      {partitionsAfterSplits && (
        <Text size="sm">
          First the partitions split until there are {formatCount(partitionsAfterSplits)}, which copies only metadata.
        </Text>
      )}
      {nodesMayFail && (
        <Text size="sm">
          Meanwhile {nodesMayFail.readsAndWrites ? plural(nodesMayFail.readsAndWrites, "node") : "no node"} may fail
          without interruption.
        </Text>
      )}
      {outcome && <Text size="sm">{outcomeText(outcome)}</Text>}
      <Table.ScrollContainer minWidth={420} maxHeight={260}>
        <Table stickyHeader verticalSpacing={6} fz="sm">
          <Table.Thead>
            <Table.Tr>
              <Table.Th>From</Table.Th>
              <Table.Th>To</Table.Th>
              <Table.Th className="numeric">Pieces</Table.Th>
              <Table.Th className="numeric">At most</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {moves.slice(0, MOVES_SHOWN).map(move => (
              <Table.Tr key={`${move.from} ${move.to}`}>
                <Table.Td style={{ overflowWrap: "anywhere" }}>{move.from ?? "a lost disk"}</Table.Td>
                <Table.Td style={{ overflowWrap: "anywhere" }}>{move.to}</Table.Td>
                <Table.Td className="numeric">{formatCount(move.places)}</Table.Td>
                <Table.Td className="numeric">
                  {move.bytesAtMost === null ? "?" : formatBytes(move.bytesAtMost)}
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {moves.length > MOVES_SHOWN && <Text size="sm">And {formatCount(moves.length - MOVES_SHOWN)} more.</Text>}
    </Stack>
  );
}
