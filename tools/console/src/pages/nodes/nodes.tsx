import { Button, Skeleton, TextInput } from "@mantine/core";
import { useState } from "react";
import { allDisks, findDisks } from "../../admin/disks";
import { useInfo } from "../../admin/queries";
import type { ServerInfo } from "../../admin/types";
import { goTo, pageLink, type Route } from "../../router";
import { Allowed } from "../../ui/allowed";
import { ErrorNotice } from "../../ui/error_notice";
import { CircleArrowUp, Plus, Search } from "../../ui/icons";
import { Page } from "../../ui/page";
import { Section } from "../../ui/section";
import { type PlannedChange, TopologyDialog } from "../../ui/topology_dialog";
import { Attention } from "../overview/attention_list";
import { AddDisks } from "./add_disks";
import { CpuProfile } from "./cpu_profile";
import { DiskDetails } from "./disk_details";
import { Machines } from "./machines";
import { NodeDetails } from "./node_details";
import { NodeTable } from "./node_table";
import { SetList } from "./set_list";
import { SetSection } from "./set_section";

/** With more disks, sets are a list. */
const DISKS_SHOWN_MAX = 100;

const openNode = (node: string) => goTo(pageLink(["nodes"], { node }));
const openDisk = (disk: number) => goTo(pageLink(["nodes"], { disk: String(disk) }));
const close = () => goTo(pageLink(["nodes"]));

/** The page's parameters: `node` or `disk` is shown beside the list. */
export default function Nodes({ route: { query } }: { route: Route }) {
  const info = useInfo();
  const node = query.get("node");
  const [isAdding, setAdding] = useState(false);
  const [planned, setPlanned] = useState<PlannedChange>();
  return (
    <Page
      title="Nodes and disks"
      actions={
        info.data && (
          <Allowed to="Decommission">
            {info.data.canFinishUpgrade && (
              <Button
                variant="default"
                leftSection={<CircleArrowUp size={16} />}
                onClick={() => setPlanned(FINISH_UPGRADE)}
              >
                Finish upgrade
              </Button>
            )}
            <Button leftSection={<Plus size={16} />} onClick={() => setAdding(true)}>
              Add disks
            </Button>
          </Allowed>
        )
      }
    >
      {info.error && <ErrorNotice error={info.error} what="see nodes and disks" retry={info.refetch} />}
      {info.data && <Attention concerns={info.data.attention.filter(({ severity }) => severity === "critical")} />}
      {info.isPending && <Skeleton h={320} />}
      {info.data && <Disks info={info.data} onOpenNode={openNode} onOpenDisk={openDisk} onPlan={setPlanned} />}
      {/* An open dialog belongs to one node. */}
      {info.data && <NodeDetails key={node} info={info.data} name={node} onPlan={setPlanned} onClose={close} />}
      {info.data && <DiskDetails info={info.data} number={query.get("disk")} onPlan={setPlanned} onClose={close} />}
      {info.data && isAdding && <AddDisks info={info.data} onPlan={setPlanned} onClose={() => setAdding(false)} />}
      {planned && <TopologyDialog planned={planned} onClose={() => setPlanned(undefined)} />}
    </Page>
  );
}

const FINISH_UPGRADE: PlannedChange = {
  title: "Finish the upgrade?",
  action: "Finish upgrade",
  explanation: "From then on, nodes and gateways with older versions are rejected. This cannot be undone.",
  change: { finishUpgrade: {} },
};

interface DisksProps {
  info: ServerInfo;
  onOpenNode: (name: string) => void;
  onOpenDisk: (number: number) => void;
  onPlan: (planned: PlannedChange) => void;
}

function Disks({ info, onOpenNode, onOpenDisk, onPlan }: DisksProps) {
  const [search, setSearch] = useState("");
  const isLarge = allDisks(info).length > DISKS_SHOWN_MAX;
  const { nodes, sets } = isLarge ? findDisks(info, search) : info;
  const ofSets = { canRemove: canRemoveSets(info), onOpenDisk, onPlan };
  return (
    <>
      {isLarge && (
        <TextInput
          placeholder="Node or directory of a disk"
          aria-label="Node or directory of a disk"
          leftSection={<Search size={16} />}
          value={search}
          onChange={event => setSearch(event.currentTarget.value)}
          maw={360}
        />
      )}
      {nodes.length > 0 && <NodeTable nodes={nodes} onOpen={onOpenNode} />}
      {isLarge ? (
        <SetList sets={sets} {...ofSets} />
      ) : (
        sets.map(set => <SetSection key={set.set} set={set} {...ofSets} />)
      )}
      {info.machines.length > 0 && <Machines machines={info.machines} cachedBytes={info.cachedBytes} />}
      {info.nodes.length === 0 && (
        <Allowed to="Profiling">
          <Section title="CPU">
            <CpuProfile />
          </Section>
        </Allowed>
      )}
    </>
  );
}

function canRemoveSets(info: ServerInfo): boolean {
  return info.sets.filter(set => set.state === "active").length > 1;
}
