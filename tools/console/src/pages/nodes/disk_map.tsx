import { Group, Stack, Text } from "@mantine/core";
import { type CSSProperties, memo } from "react";
import { diskColor, diskState, type StateColor } from "../../admin/disks";
import type { DiskInfo } from "../../admin/types";
import { baseName, formatBytes } from "../../ui/format";

/** The disks of a set as tiles, which are filled as the disks are, in one row for each node. */
export function DiskMap({ disks, onOpen }: { disks: DiskInfo[]; onOpen: (number: number) => void }) {
  const nodes = Map.groupBy(disks, disk => disk.node);
  return (
    <Stack gap="sm">
      {[...nodes].map(([node, ofNode]) => (
        <Group key={node} gap="sm" align="center" className="disk-row">
          {node && (
            <Text size="sm" c="dimmed" className="disk-node">
              {node}
            </Text>
          )}
          <ul className="plain-list disk-tiles">
            {ofNode.map(disk => (
              <DiskTile key={disk.number} {...tileOf(disk)} onOpen={onOpen} />
            ))}
          </ul>
        </Group>
      ))}
    </Stack>
  );
}

/** The same without names, for hundreds of disks. */
export function SmallDiskMap({ disks, onOpen }: { disks: DiskInfo[]; onOpen: (number: number) => void }) {
  return (
    <ul className="plain-list disk-tiles small-tiles">
      {disks.map(disk => (
        <DiskTile key={disk.number} {...tileOf(disk)} isSmall onOpen={onOpen} />
      ))}
    </ul>
  );
}

/** All that a tile shows. It is drawn again only if this changes, not with every byte that is written. */
interface Tile {
  number: number;
  name: string;
  shown: string;
  about: string;
  color: StateColor;
  usedPercent: number;
}

function tileOf(disk: DiskInfo): Tile {
  const { number, path, node, totalBytes, freeBytes, condition } = disk;
  const usedPercent = totalBytes && freeBytes !== null ? Math.round(100 * (1 - freeBytes / totalBytes)) : undefined;
  const used = usedPercent === undefined ? "?" : `${usedPercent} %`;
  const space = totalBytes && usedPercent !== undefined ? `, ${used} of ${formatBytes(totalBytes)} used` : "";
  return {
    number,
    name: baseName(path),
    shown: condition === "ok" ? used : condition,
    about: `${path}${node ? ` on ${node}` : ""}: ${diskState(disk)}${space}`,
    color: diskColor(disk),
    usedPercent: usedPercent ?? 0,
  };
}

interface DiskTileProps extends Tile {
  isSmall?: boolean;
  onOpen: (number: number) => void;
}

const DiskTile = memo(({ number, name, shown, about, color, usedPercent, isSmall, onOpen }: DiskTileProps) => (
  <li>
    <button
      type="button"
      className={`disk-tile tile-${color}`}
      style={{ "--disk-share": `${usedPercent}%` } as CSSProperties}
      onClick={() => onOpen(number)}
      title={about}
      aria-label={`${name} ${shown}, disk ${about}`}
    >
      {!isSmall && (
        <>
          <span className="disk-name">{name}</span> <span className="disk-used">{shown}</span>
        </>
      )}
    </button>
  </li>
));
