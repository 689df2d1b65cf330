import { Badge } from "@mantine/core";
import { TextLink } from "../../router";
import { folderOf } from "../../s3/names";
import { baseName, formatBytes, formatDate } from "../../ui/format";
import { File, FileArchive, FileImage, FileMusic, FileText, FileVideo, Folder, type LucideIcon } from "../../ui/icons";
import { keyOf } from "./arrange";
import type { Entry } from "./use_listing";

const ICONS: [pattern: RegExp, icon: LucideIcon][] = [
  [/\.(avif|bmp|gif|heic|ico|jpe?g|png|svg|tiff?|webp)$/i, FileImage],
  [/\.(avi|m4v|mkv|mov|mp4|mpe?g|webm)$/i, FileVideo],
  [/\.(aac|flac|m4a|mp3|ogg|opus|wav)$/i, FileMusic],
  [/\.(7z|bz2|gz|rar|tar|tgz|xz|zip|zst)$/i, FileArchive],
  [/\.(c|css|csv|go|html?|ini|js|json|log|md|pdf|py|rs|sh|sql|toml|ts|txt|xml|ya?ml)$/i, FileText],
];

/** A name that does not fit is shortened in its middle, because similar names often differ only at their ends. */
const END_LETTERS = 12;

/** Identifies an entry within a listing. */
export function idOf(entry: Entry): string {
  return "folder" in entry ? entry.folder : `${entry.object.key}\n${entry.object.versionId ?? ""}`;
}

interface EntryRowProps {
  entry: Entry;
  prefix: string;
  isSelected: boolean;
  hasLink: boolean;
  /** `isRange`: with all from the last one that was selected. */
  onSelect: (isRange: boolean) => void;
  /** The link to this page with other parameters. */
  link: (changes: Record<string, string | undefined>) => string;
}

export function EntryRow({ entry, prefix, isSelected, hasLink, onSelect, link }: EntryRowProps) {
  const isFolder = "folder" in entry;
  const key = keyOf(entry);
  // A search also finds the folders in subfolders.
  const name = isFolder
    ? folderOf(key.slice(0, -1)).slice(prefix.length) + baseName(key)
    : key.slice(prefix.length) || "(this folder)";
  const letters = [...name.matchAll(/\P{M}\p{M}*|\p{M}+/gu)].map(([letter]) => letter);
  const Icon = isFolder ? Folder : (ICONS.find(([pattern]) => pattern.test(key))?.[1] ?? File);
  const target = isFolder
    ? link({ prefix: key, find: undefined, below: undefined })
    : link({ object: key, version: entry.object.versionId });
  return (
    <div
      className="object-row"
      data-selected={isSelected || undefined}
      data-version={!isFolder && entry.object.versionId ? "" : undefined}
    >
      <span role="cell">
        <input
          type="checkbox"
          aria-label={`Select ${name}`}
          checked={isSelected}
          // Otherwise, the text in between would be selected.
          onMouseDown={event => event.shiftKey && event.preventDefault()}
          onChange={event => onSelect((event.nativeEvent as MouseEvent).shiftKey)}
        />
      </span>
      <span role="cell" className="object-name">
        <Icon size={18} className={isFolder ? "folder-icon" : "dimmed-icon"} />
        <TextLink href={target} className="shortened-name" title={name} aria-label={name}>
          <span className="ellipsis">{letters.slice(0, -END_LETTERS).join("")}</span>
          <span>{letters.slice(-END_LETTERS).join("")}</span>
        </TextLink>
        {hasLink && (
          <Badge size="sm" color="gray" variant="light">
            has a link
          </Badge>
        )}
        {!isFolder && entry.object.isDeleteMarker && (
          <Badge size="sm" color="red" variant="light">
            deleted
          </Badge>
        )}
        {!isFolder && entry.object.versionId && !entry.object.isLatest && (
          <Badge size="sm" color="gray" variant="light">
            old version
          </Badge>
        )}
      </span>
      <span role="cell" className="numeric">
        {!isFolder && !entry.object.isDeleteMarker && formatBytes(entry.object.size)}
      </span>
      <span role="cell" className="object-modified">
        {!isFolder && formatDate(entry.object.modified)}
      </span>
    </div>
  );
}
