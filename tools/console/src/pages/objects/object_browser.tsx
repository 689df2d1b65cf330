import { Anchor, Breadcrumbs, Button, Checkbox, Group, Loader, Menu, Switch, Text, TextInput } from "@mantine/core";
import { lazy, Suspense, useRef, useState } from "react";
import { useBucketRights } from "../../admin/queries";
import { goTo, pageLink, replaceRoute, TextLink } from "../../router";
import { snapshotOfBucket } from "../../s3/names";
import type { ObjectEntry } from "../../s3/objects";
import { addUploads } from "../../s3/uploads";
import { EmptyState } from "../../ui/empty_state";
import { ErrorNotice } from "../../ui/error_notice";
import { formatDate } from "../../ui/format";
import { ChevronDown, FileUp, FolderOpen, FolderPlus, FolderUp, Gauge, Search, Upload } from "../../ui/icons";
import { Page } from "../../ui/page";
import { Section } from "../../ui/section";
import { ariaSort, SortButton } from "../../ui/sort_header";
import { VirtualRows } from "../../ui/virtual_rows";
import { BucketKindNote } from "../buckets/bucket_kind";
import { BucketsLink, SettingsButton } from "../buckets/bucket_links";
import { PublicNote } from "../buckets/public_access";
import { keyOf, objectBeside } from "./arrange";
import { CreateFolder } from "./create_folder";
import { DownloadFolder } from "./download_folder";
import { DropArea } from "./drop_area";
import { chosenFiles, type NamedFile } from "./dropped_files";
import { EntryRow, idOf } from "./entry_row";
import { LinkedFolderNote, useLinkedPaths } from "./linked_paths";
import { PublicFolderButtons, PublicFolderNote } from "./public_folder";
import { RewindButton, RewindNote, timeOf } from "./rewind";
import { SearchBar } from "./search_bar";
import { SelectionBar } from "./selection_bar";
import { ShareFolder } from "./share_link";
import { type FolderOptions, useFolder } from "./use_folder";
import { useSearch } from "./use_search";
import { useSelection } from "./use_selection";

const FolderUsageDialog = lazy(() => import("./folder_usage"));
const ObjectDetails = lazy(() => import("./object_details"));

const ROW_HEIGHT = 44;

/**
 * The page's parameters: `prefix` is the folder, `find` a part of names, `object` and `version` what is shown beside the list. With `below`,
 * the subfolders are searched, too. With `at`, the folder is shown as it was at that time. With `usage`, a dialog shows
 * what takes the space in the folder.
 */
export default function ObjectBrowser({ bucket, query }: { bucket: string; query: URLSearchParams }) {
  // A link may lack the last slash. The rest would be hidden in the names of the list, and added to those of uploads.
  const prefix = (query.get("prefix") ?? "").replace(/[^/]$/, "$&/");
  const find = query.get("find") ?? "";
  const atUnixMs = timeOf(query);
  const isPast = atUnixMs !== undefined;
  const withVersions = query.has("versions") && !isPast;
  const searchesBelow = query.has("below") && find !== "";
  // An empty name is that of no object.
  const object = query.get("object") || undefined;
  const thisFolder = useFolder({ bucket, prefix, find, withVersions, atUnixMs });
  const search = useSearch({ bucket, prefix, find, withVersions, atUnixMs }, searchesBelow);
  const folderView = searchesBelow ? search : thisFolder;
  const { entries } = folderView;
  const reload = () => {
    thisFolder.reload();
    search.reload();
  };
  const view = JSON.stringify([prefix, find, withVersions, atUnixMs, searchesBelow]);
  const selection = useSelection(entries, folderView.isLoading, view);
  const linked = useLinkedPaths(bucket, prefix);
  const snapshot = snapshotOfBucket(bucket);
  const rights = useBucketRights(bucket, prefix);
  const mayUpload = rights.mayUpload && !isPast;
  const [isNaming, setNaming] = useState(false);

  const link = (changes: Record<string, string | undefined>) =>
    pageLink(["buckets", bucket], { ...Object.fromEntries(query), ...changes });
  const upload = (files: NamedFile[]) =>
    addUploads(
      bucket,
      files.map(({ path, file }) => ({ key: prefix + path, file })),
    );
  const hasNothing = entries.length === 0 && !folderView.isLoading;
  const showBeside = (step: number) => {
    const version = query.get("version");
    const isShown = ({ key, versionId }: ObjectEntry) => key === object && (!version || versionId === version);
    const found = object && objectBeside(entries, isShown, step);
    return found ? () => replaceRoute(link({ object: found.key, version: found.versionId })) : undefined;
  };
  const header = { sorting: folderView.sorting, onSort: folderView.setSorting };

  return (
    <Page
      title={bucket}
      above={<BucketsLink />}
      about={rights.public && rights.public !== "none" && <PublicNote bucket={bucket} access={rights.public} />}
      actions={
        !snapshot && (
          <>
            <SettingsButton bucket={bucket} />
            <RewindButton bucket={bucket} atUnixMs={atUnixMs} link={link} />
            {!isPast && (
              <Button variant="default" leftSection={<Gauge size={16} />} onClick={() => goTo(link({ usage: "yes" }))}>
                Usage
              </Button>
            )}
            {!isPast && <DownloadFolder bucket={bucket} prefix={prefix} />}
            {!isPast && <ShareFolder bucket={bucket} prefix={prefix} />}
            {!isPast && <PublicFolderButtons bucket={bucket} prefix={prefix} />}
            {mayUpload && (
              <>
                <Button variant="default" leftSection={<FolderPlus size={16} />} onClick={() => setNaming(true)}>
                  New folder
                </Button>
                <UploadButton onFiles={upload} />
              </>
            )}
          </>
        )
      }
    >
      {snapshot ? (
        <Text size="sm">
          A{" "}
          <TextLink href={pageLink(["buckets", snapshot.bucket, "settings", "snapshots"])}>
            snapshot of {snapshot.bucket}
          </TextLink>
          , taken {formatDate(snapshot.taken)}. It cannot be changed.
        </Text>
      ) : (
        <BucketKindNote bucket={bucket} />
      )}
      {isPast && (
        <RewindNote key={`${prefix} ${atUnixMs}`} bucket={bucket} prefix={prefix} atUnixMs={atUnixMs} link={link} />
      )}
      <PublicFolderNote bucket={bucket} prefix={prefix} />
      <LinkedFolderNote linked={linked} prefix={prefix} />
      <DropArea onFiles={mayUpload ? upload : undefined}>
        <Section p={0} className="section objects">
          <Group p="md" justify="space-between" gap="sm">
            <PrefixPath bucket={bucket} prefix={prefix} withVersions={withVersions} atUnixMs={atUnixMs} />
            <Group gap="md">
              <Switch
                label="Versions and deleted objects"
                checked={withVersions}
                disabled={isPast}
                onChange={event => replaceRoute(link({ versions: event.currentTarget.checked ? "yes" : undefined }))}
              />
              <TextInput
                placeholder="Search this folder"
                aria-label="Search this folder"
                leftSection={<Search size={16} />}
                value={find}
                onChange={event => replaceRoute(link({ find: event.currentTarget.value, below: undefined }))}
                onKeyDown={event => event.key === "Enter" && find && goTo(link({ below: "yes" }))}
              />
              {find && !searchesBelow && (
                <Button variant="light" onClick={() => goTo(link({ below: "yes" }))}>
                  Search the subfolders
                </Button>
              )}
            </Group>
          </Group>
          {searchesBelow && <SearchBar search={search} />}
          <SelectionBar
            bucket={bucket}
            prefix={prefix}
            selected={selection.selected}
            isPast={isPast}
            withVersions={withVersions}
            onChange={reload}
            onDone={() => {
              selection.clear();
              reload();
            }}
            onClear={selection.clear}
          />
          {folderView.error !== undefined && (
            <ErrorNotice
              error={folderView.error}
              what={`list the objects of ${bucket}`}
              retry={searchesBelow ? search.resume : reload}
            />
          )}
          {hasNothing && folderView.isComplete && (
            <NothingHere
              search={find}
              findsBeginnings={folderView.findsBeginnings}
              searchesBelow={searchesBelow}
              isPast={isPast}
              mayUpload={mayUpload}
            />
          )}
          {!hasNothing && (
            <div role="table" aria-label="Objects" aria-rowcount={folderView.isComplete ? entries.length + 1 : -1}>
              <div role="row" className="object-row object-header">
                <span role="columnheader">
                  <Checkbox
                    aria-label="Select all that are loaded"
                    checked={selection.isAll}
                    disabled={entries.length === 0}
                    indeterminate={selection.selected.length > 0 && !selection.isAll}
                    onChange={selection.toggleAll}
                  />
                </span>
                <span role="columnheader" aria-sort={ariaSort("name", header.sorting)}>
                  <SortButton {...header} name="name" label="Name" />
                </span>
                <span role="columnheader" aria-sort={ariaSort("size", header.sorting)}>
                  <SortButton {...header} name="size" label="Size" isNumeric />
                </span>
                <span role="columnheader" className="object-modified" aria-sort={ariaSort("modified", header.sorting)}>
                  <SortButton {...header} name="modified" label="Modified" isDate />
                </span>
              </div>
              <VirtualRows
                count={entries.length}
                rowHeight={ROW_HEIGHT}
                keyOf={index => (entries[index] ? idOf(entries[index]) : index)}
                onReach={folderView.onReach}
                render={index => {
                  const entry = entries[index];
                  return (
                    entry && (
                      <EntryRow
                        entry={entry}
                        prefix={prefix}
                        isSelected={selection.has(entry)}
                        hasLink={linked.has(keyOf(entry))}
                        onSelect={isRange => selection.toggle(entry, isRange)}
                        link={link}
                      />
                    )
                  );
                }}
              />
            </div>
          )}
          <Group px="md" py="sm" gap="xs" display={searchesBelow ? "none" : undefined}>
            {thisFolder.isLoading && <Loader size="xs" />}
            <Text size="xs" c="dimmed" role="status">
              {thisFolder.status}
            </Text>
            {thisFolder.isFull && (
              <Button size="compact-xs" variant="light" onClick={thisFolder.showNext}>
                Show the next ones
              </Button>
            )}
          </Group>
        </Section>
      </DropArea>
      {isNaming && <CreateFolder bucket={bucket} prefix={prefix} onClose={() => setNaming(false)} />}
      {query.has("usage") && !isPast && (
        <Suspense>
          <FolderUsageDialog
            bucket={bucket}
            prefix={prefix}
            linkTo={subfolder => link({ prefix: subfolder, find: undefined, below: undefined })}
            onClose={() => goTo(link({ usage: undefined }))}
          />
        </Suspense>
      )}
      {object !== undefined && (
        <Suspense>
          <ObjectDetails
            name={{ bucket, key: object, versionId: query.get("version") ?? undefined }}
            onPrevious={showBeside(-1)}
            onNext={showBeside(1)}
            onChange={reload}
            onRestore={() => {
              reload();
              goTo(link({ version: undefined }));
            }}
            onClose={() => goTo(link({ object: undefined, version: undefined }))}
          />
        </Suspense>
      )}
    </Page>
  );
}

function PrefixPath({ bucket, prefix, withVersions, atUnixMs }: Omit<FolderOptions, "find">) {
  const parts = prefix.split("/").slice(0, -1);
  const link = (length: number) =>
    pageLink(["buckets", bucket], {
      prefix: parts
        .slice(0, length)
        .map(part => `${part}/`)
        .join(""),
      versions: withVersions ? "yes" : undefined,
      at: atUnixMs?.toString(),
    });
  return (
    <Breadcrumbs component="nav" aria-label="Folders" separatorMargin={6} className="prefix-path">
      <Anchor href={link(0)} size="sm" fw={600}>
        {bucket}
      </Anchor>
      {parts.map((part, index) => (
        <Anchor key={link(index + 1)} href={link(index + 1)} size="sm">
          {part || "(no name)"}
        </Anchor>
      ))}
    </Breadcrumbs>
  );
}

interface NothingHereProps {
  search: string;
  findsBeginnings: boolean;
  searchesBelow: boolean;
  isPast: boolean;
  mayUpload: boolean;
}

function NothingHere({ search, findsBeginnings, searchesBelow, isPast, mayUpload }: NothingHereProps) {
  if (searchesBelow)
    return <EmptyState icon={Search} title={`No name here or in the subfolders contains “${search}”`} />;
  return search ? (
    <EmptyState icon={Search} title={`No name here ${findsBeginnings ? "begins with" : "contains"} “${search}”`}>
      {findsBeginnings
        ? "In large folders, only the beginning of names is compared, with upper and lower case."
        : "Press Enter to search the subfolders, too."}
    </EmptyState>
  ) : (
    <EmptyState
      icon={mayUpload ? Upload : FolderOpen}
      title={isPast ? "Nothing was here at that time" : "Nothing here yet"}
    >
      {mayUpload && "Drop files or folders here, or use “Upload”."}
    </EmptyState>
  );
}

function UploadButton({ onFiles }: { onFiles: (files: NamedFile[]) => void }) {
  const files = useRef<HTMLInputElement>(null);
  const folder = useRef<HTMLInputElement>(null);
  const take = (input: HTMLInputElement) => {
    onFiles(chosenFiles(input.files));
    input.value = "";
  };
  return (
    <>
      <input ref={files} type="file" multiple hidden aria-label="Files" onChange={event => take(event.currentTarget)} />
      <input
        ref={folder}
        type="file"
        hidden
        aria-label="Folder"
        {...{ webkitdirectory: "" }}
        onChange={event => take(event.currentTarget)}
      />
      <Menu position="bottom-end">
        <Menu.Target>
          <Button leftSection={<Upload size={16} />} rightSection={<ChevronDown size={14} />}>
            Upload
          </Button>
        </Menu.Target>
        <Menu.Dropdown>
          <Menu.Item leftSection={<FileUp size={16} />} onClick={() => files.current?.click()}>
            Files
          </Menu.Item>
          <Menu.Item leftSection={<FolderUp size={16} />} onClick={() => folder.current?.click()}>
            A folder
          </Menu.Item>
        </Menu.Dropdown>
      </Menu>
    </>
  );
}
