import { Alert, Badge, Button, Group, Stack, Text, Title } from "@mantine/core";
import { namesFileOn } from "../../admin/concerns";
import { allDisks, diskColor, diskState } from "../../admin/disks";
import type { DiskInfo, HealthInfo, ScrubInfo, ServerInfo } from "../../admin/types";
import { Allowed } from "../../ui/allowed";
import { ConcernText, ServerText } from "../../ui/concern_text";
import { Copyable } from "../../ui/copy";
import { Facts } from "../../ui/facts";
import { baseName, formatAge, formatBytes, formatCount, formatMicros, plural } from "../../ui/format";
import { SidePanel } from "../../ui/side_panel";
import type { PlannedChange } from "../../ui/topology_dialog";

interface DiskDetailsProps {
  info: ServerInfo;
  /** Which disk; closed if `null`. */
  number: string | null;
  onPlan: (planned: PlannedChange) => void;
  onClose: () => void;
}

export function DiskDetails({ info, number, onPlan, onClose }: DiskDetailsProps) {
  const isShown = (disk: DiskInfo) => String(disk.number) === number;
  const set = info.sets.find(({ disks }) => disks.some(isShown));
  const disk = set?.disks.find(isShown);
  if (!set || !disk) return null;
  const plan = (planned: PlannedChange) => {
    onClose();
    onPlan(planned);
  };
  const replaceCommand = info.attention.find(concern => concern.disk === disk.number)?.command;
  const damage = info.attention.find(concern => namesFileOn(disk, concern));
  const isWell = disk.condition === "ok" || disk.condition === "rebuilding";
  // A set that accepts no writes can continue only if the missing disks of all sets are declared lost together.
  const missing = set.writable ? [] : allDisks(info).filter(isMissing);
  return (
    <SidePanel opened onClose={onClose} title={<span className="object-title">{baseName(disk.path)}</span>}>
      <Stack gap="lg">
        <Group>
          <Badge color={damage ? "red" : diskColor(disk)} variant="light" size="lg">
            {damage && isWell ? "has damaged data" : diskState(disk)}
          </Badge>
        </Group>
        {damage && (
          <Stack gap="xs">
            <ConcernText concern={damage} />
          </Stack>
        )}
        {disk.reason && (
          <Alert color={diskColor(disk)}>
            <ServerText text={disk.reason} />
          </Alert>
        )}
        <Facts
          facts={[
            ["Directory", disk.path],
            ["Node", disk.node],
            ["Set", set.set],
            ["Number", disk.number],
            ["Size", disk.totalBytes === null ? "unknown" : formatBytes(disk.totalBytes)],
            ["Free for objects", disk.freeBytes === null ? "unknown" : formatBytes(disk.freeBytes)],
            ["Latency", latencies(disk)],
            ["Temperature", disk.health.temperature === null ? undefined : `${disk.health.temperature} °C`],
            ["Health", healthState(disk.health)],
            ["Damage found", damageText(disk)],
            ["Days with errors", disk.scrub ? `${disk.scrub.errorDays} of the last 30` : "unknown"],
            ["Scrubbed", disk.scrub ? scrubState(disk.scrub) : "unknown"],
            ["Log entries behind", disk.entriesBehind ? formatCount(disk.entriesBehind) : undefined],
            ["UUID", disk.uuid],
          ]}
        />
        {replaceCommand && (
          <section>
            <Title order={2} mb="xs">
              Replace it
            </Title>
            <Text size="sm" mb="xs">
              Mount an empty disk at the same directory, and run this on {disk.node ?? "the machine"}. If the node gets
              its root keys from environment variables, set the same variables first.
            </Text>
            <Copyable text={replaceCommand} />
          </section>
        )}
        {!disk.draining && allDisks(info).length > 1 && (
          <Allowed to="Decommission">
            <section>
              <Title order={2} mb="xs">
                Take it out
              </Title>
              <Group gap="xs">
                <Button variant="default" onClick={() => plan(removal(disk, isWell))}>
                  Remove disk…
                </Button>
                {!isWell && !disk.lost && (
                  <Button variant="default" c="red" onClick={() => plan(loss([disk]))}>
                    Declare lost…
                  </Button>
                )}
                {missing.length > 1 && missing.includes(disk) && (
                  <Button variant="default" c="red" onClick={() => plan(loss(missing))}>
                    Declare {missing.length} disks lost…
                  </Button>
                )}
              </Group>
            </section>
          </Allowed>
        )}
      </Stack>
    </SidePanel>
  );
}

const removal = ({ number, path }: DiskInfo, isWell: boolean): PlannedChange => ({
  title: `Remove the disk ${baseName(path)}?`,
  action: "Remove disk",
  explanation: isWell
    ? "Its data moves to other disks of its set first. When all moves are finished, you can unplug it."
    : "The disk is out of service, so its data is rebuilt from the other disks of its set. The set then has one disk less.",
  change: { removeDisks: { disks: [number] } },
});

const isMissing = ({ lost, condition }: DiskInfo) => !lost && !["ok", "rebuilding", "unknown"].includes(condition);

function loss(disks: DiskInfo[]): PlannedChange {
  const isOne = disks.length === 1;
  const names = disks.map(disk => (isOne ? baseName(disk.path) : disk.endpoint)).join(", ");
  return {
    title: isOne ? `Declare the disk ${names} permanently lost?` : `Declare ${disks.length} disks permanently lost?`,
    action: "Declare lost",
    explanation: isOne
      ? "The deployment continues without it, and never uses its data again. Only do this if you cannot bring it back."
      : `The deployment continues without ${names}, and never uses their data again. Only do this if you cannot bring any of them back.`,
    change: { loseDisks: { disks: disks.map(disk => disk.number), accept_loss: false } },
  };
}

/** Finding and repairing one damaged chunk takes several reads, so both numbers are named. */
function damageText({ damageFound, scrub }: DiskInfo): string {
  if (damageFound === null) return "unknown";
  if (damageFound === 0) return "none since its node started";
  const repaired = scrub?.repairedChunks ? `${plural(scrub.repairedChunks, "damaged chunk")} repaired; ` : "";
  return `${repaired}${plural(damageFound, "read")} met damage since its node started`;
}

function latencies({ latency }: DiskInfo): string | undefined {
  const parts: [name: string, micros: number | null][] = [
    ["reads", latency.readMicros],
    ["writes", latency.writeMicros],
    ["flushes", latency.flushMicros],
  ];
  const known = parts.flatMap(([name, micros]) =>
    typeof micros === "number" ? `${name} ${formatMicros(micros)}` : [],
  );
  return known.join(", ") || undefined;
}

function healthState({ failing, wearPercent, sparePercent, mediaErrors }: HealthInfo): string {
  const known = [
    failing === null ? [] : failing ? "about to fail" : "no failure predicted",
    wearPercent === null ? [] : `${wearPercent} % worn`,
    sparePercent === null ? [] : `${sparePercent} % of the spare blocks left`,
    mediaErrors === null ? [] : plural(mediaErrors, "media error"),
  ];
  return known.flat().join(", ") || "unknown";
}

function scrubState({ state, verified, completedUnixMs, damagedChunks }: ScrubInfo): string {
  const last = completedUnixMs ? `all of it ${formatAge(new Date(completedUnixMs))}` : "not all of it yet";
  const present = state === "off" ? "now off" : `now ${state}, ${Math.floor(verified * 100)} %`;
  const damage = damagedChunks ? `; ${plural(damagedChunks, "damaged chunk")} not repaired yet` : "";
  return `${last}; ${present}${damage}`;
}
