import { Button, Table, Text } from "@mantine/core";
import { profileCpu } from "../../admin/client";
import type { CpuProfile as Profile } from "../../admin/types";
import { ErrorNotice } from "../../ui/error_notice";
import { Download } from "../../ui/icons";
import { saveFile } from "../../ui/save_file";
import { useAction } from "../../ui/use_action";

const SECONDS = 5;
const FUNCTIONS_SHOWN = 10;

/** Finds out which functions use the CPU of a node; without a name, of the node that answers. */
export function CpuProfile({ node }: { node?: string }) {
  const profile = useAction({ mutationFn: () => profileCpu(node, SECONDS), meta: { showsError: true } });
  return (
    <>
      <Text size="sm" mb="sm">
        Shows what the node does. It takes {SECONDS} seconds and does not affect clients.
      </Text>
      <Button variant="default" onClick={() => profile.mutate()} loading={profile.isPending}>
        Profile the CPU
      </Button>
      {profile.error && <ErrorNotice error={profile.error} what="profile the CPU" />}
      {profile.data && <Busiest profile={profile.data} />}
    </>
  );
}

function Busiest({ profile }: { profile: Profile }) {
  if (profile.functions.length === 0) {
    return (
      <Text size="sm" my="sm" role="status">
        The node was idle. Profile it again while clients use it.
      </Text>
    );
  }
  const cpus = profile.threads.reduce((sum, thread) => sum + thread.cpu, 0);
  return (
    <>
      <Text size="sm" my="sm" role="status">
        It used {cpus.toFixed(2)} CPUs.
      </Text>
      <Table mb="sm" aria-label="Busiest functions">
        <Table.Tbody>
          {profile.functions.slice(0, FUNCTIONS_SHOWN).map(({ name, own }) => (
            <Table.Tr key={name}>
              <Table.Td className="numeric">{(own * 100).toFixed(1)} %</Table.Td>
              <Table.Td style={{ overflowWrap: "anywhere" }}>{name}</Table.Td>
            </Table.Tr>
          ))}
        </Table.Tbody>
      </Table>
      <Button
        variant="default"
        leftSection={<Download size={16} />}
        onClick={() => saveFile("flame-graph.svg", "image/svg+xml", profile.flameGraph)}
      >
        Save the flame graph
      </Button>
    </>
  );
}
