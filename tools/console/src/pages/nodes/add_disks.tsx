import { Button, Group, List, Modal, Select, Stack, Text, Textarea } from "@mantine/core";
import { useState } from "react";
import { parseDiskTokens } from "../../admin/disk_tokens";
import type { ServerInfo } from "../../admin/types";
import { Copyable } from "../../ui/copy";
import { plural } from "../../ui/format";
import type { PlannedChange } from "../../ui/topology_dialog";

const NEW_SET = "new";

const LOCAL_NEXT =
  " Before you restart bucketsd, add them to the folders in its command, or to “disks” in its configuration.";

interface AddDisksProps {
  info: ServerInfo;
  onPlan: (planned: PlannedChange) => void;
  onClose: () => void;
}

/** Takes the output of `bucketsctl disk prepare`, because disks are formatted on their own machine. */
export function AddDisks({ info, onPlan, onClose }: AddDisksProps) {
  const active = info.sets.filter(set => set.state === "active");
  const [text, setText] = useState("");
  const [target, setTarget] = useState(String(active[0]?.set ?? NEW_SET));
  const disks = parseDiskTokens(text);
  const hasNodes = info.nodes.length > 0;
  // Without a cluster file, any disk that is in service tells the command about the deployment.
  const present = active.flatMap(set => set.disks).find(disk => disk.condition === "ok")?.path ?? "/mnt/disk1";
  const deployment = hasNodes ? "--cluster /etc/buckets/cluster.toml" : `--disks '${present}'`;
  const plan = () => {
    if (!disks) return;
    const isLocal = disks.some(disk => !disk.endpoint.includes("://"));
    onClose();
    onPlan({
      title: `Add ${plural(disks.length, "disk")}?`,
      action: "Add",
      explanation: `Data moves to the new disks in the background. Clients are not interrupted.${isLocal ? LOCAL_NEXT : ""}`,
      change: target === NEW_SET ? { addSet: { disks } } : { addDisks: { set: Number(target), disks } },
    });
  };
  const sets = active.map(({ set, erasure, class: name }) => ({
    value: String(set),
    label: `Set ${set} (${name ? `class ${name}, ` : ""}${erasure.data}+${erasure.parity})`,
  }));
  return (
    <Modal opened onClose={onClose} title="Add disks" size="lg">
      <form
        onSubmit={event => {
          event.preventDefault();
          plan();
        }}
      >
        <Stack>
          <List type="ordered" size="sm" spacing="sm">
            <List.Item>
              On{" "}
              {hasNodes ? "each machine with new disks, mount them" : "the machine of this node, mount the new disks"}{" "}
              and format them. The command only accepts empty disks:
              <Copyable text={`bucketsctl disk prepare '/mnt/disk{5...8}' ${deployment}`} />
              {hasNodes && "“bucketsd server” has that file in each of its folders, as .buckets.sys/cluster.toml."}
            </List.Item>
            {hasNodes && <List.Item>On a new machine, start bucketsd.</List.Item>}
            <List.Item>Paste the output of the command here: one line for each disk.</List.Item>
          </List>
          <Textarea
            label="Prepared disks"
            placeholder={`381f6ae1-…,4398046511104@${hasNodes ? "http://node4:9100" : ""}/mnt/disk5`}
            classNames={{ input: "code-input" }}
            autosize
            minRows={3}
            maxRows={12}
            value={text}
            error={text.trim() && !disks && "This is not the output of bucketsctl disk prepare."}
            onChange={event => setText(event.currentTarget.value)}
          />
          <Select
            label="Add them to"
            data={[...sets, { value: NEW_SET, label: "a new set" }]}
            value={target}
            onChange={value => setTarget(value ?? NEW_SET)}
            allowDeselect={false}
          />
          <Group justify="flex-end" gap="xs">
            <Text size="sm" c="dimmed" flex={1}>
              {disks && plural(disks.length, "disk")}
            </Text>
            <Button variant="default" onClick={onClose}>
              Cancel
            </Button>
            <Button type="submit" disabled={!disks}>
              Show what would move
            </Button>
          </Group>
        </Stack>
      </form>
    </Modal>
  );
}
