import { ActionIcon, Alert, Button, Group, Skeleton, Space, Tabs, Text } from "@mantine/core";
import { lazy, Suspense, useState } from "react";
import { useBucketRights } from "../../admin/queries";
import { ServiceError } from "../../aws/request";
import { folderOf, type ObjectName, snapshotOfBucket } from "../../s3/names";
import { ErrorNotice } from "../../ui/error_notice";
import { baseName, formatAge, formatBytes } from "../../ui/format";
import { ChevronLeft, ChevronRight, Download, FolderInput, Pencil, Share2, Trash2 } from "../../ui/icons";
import { SidePanel } from "../../ui/side_panel";
import { TabList } from "../../ui/tab_list";
import { confirmLeaving } from "../../ui/unsaved";
import { useIsGateway } from "../buckets/bucket_kind";
import { DeleteObject } from "./delete_object";
import { download } from "./download";
import { ObjectLock } from "./object_lock";
import { Preview } from "./preview";
import { Properties } from "./properties";
import { ShareLink } from "./share_link";
import { useHead } from "./use_head";
import { Versions } from "./versions";

const Query = lazy(() => import("./query"));
const RenameObject = lazy(() => import("./rename_object"));
const TransferEntries = lazy(() => import("./transfer_entries"));

interface ObjectDetailsProps {
  name: ObjectName;
  /** Shows the object before this one, if there is one. */
  onPrevious?: () => void;
  onNext?: () => void;
  /** Called after the object was changed or deleted. */
  onChange: () => void;
  /** Called after an older version became the current one. */
  onRestore: () => void;
  onClose: () => void;
}

export default function ObjectDetails(props: ObjectDetailsProps) {
  const { name, onPrevious, onNext, onChange, onRestore, onClose } = props;
  const { key, versionId } = name;
  const head = useHead(name);
  const { mayUpload, mayDelete } = useBucketRights(name.bucket, folderOf(key));
  const isGateway = useIsGateway(name.bucket);
  const [tab, setTab] = useState<string | null>(null);
  // HEAD of a delete marker answers 405.
  const isDeleted = head.error instanceof ServiceError && [404, 405].includes(head.error.status);
  const shown = tab ?? (isDeleted ? "versions" : "preview");
  const [dialog, setDialog] = useState<"share" | "rename" | "transfer" | "delete">();
  const closeDialog = () => setDialog(undefined);
  const closeAll = () => {
    onChange();
    onClose();
  };
  return (
    <SidePanel opened onClose={onClose} size="xl" title={<span className="object-title">{baseName(key)}</span>}>
      <Group mb="sm" wrap="nowrap">
        <Text size="sm" c="dimmed" style={{ overflowWrap: "anywhere" }}>
          {versionId && "One of its versions. "}
          {head.data && `${formatBytes(head.data.size)}, modified ${formatAge(head.data.modified)}`}
        </Text>
        <ActionIcon.Group ml="auto">
          <ActionIcon
            variant="default"
            size="lg"
            aria-label="Previous object"
            disabled={!onPrevious}
            onClick={onPrevious}
          >
            <ChevronLeft size={18} />
          </ActionIcon>
          <ActionIcon variant="default" size="lg" aria-label="Next object" disabled={!onNext} onClick={onNext}>
            <ChevronRight size={18} />
          </ActionIcon>
        </ActionIcon.Group>
      </Group>
      <Group gap="xs" mb="lg">
        <Button leftSection={<Download size={16} />} onClick={() => download(name)} disabled={!head.data}>
          Download
        </Button>
        <Button
          variant="default"
          leftSection={<Share2 size={16} />}
          onClick={() => setDialog("share")}
          disabled={!head.data}
        >
          Share
        </Button>
        {!versionId && !isGateway && mayUpload && mayDelete && (
          <Button
            variant="default"
            leftSection={<Pencil size={16} />}
            onClick={() => setDialog("rename")}
            disabled={!head.data}
          >
            Rename
          </Button>
        )}
        {!versionId && (
          <Button
            variant="default"
            leftSection={<FolderInput size={16} />}
            onClick={() => setDialog("transfer")}
            disabled={!head.data}
          >
            {snapshotOfBucket(name.bucket) ? "Copy" : "Copy or move"}
          </Button>
        )}
        {mayDelete && (
          <Button variant="default" leftSection={<Trash2 size={16} />} onClick={() => setDialog("delete")}>
            Delete
          </Button>
        )}
      </Group>
      {/* What somebody has typed belongs to one object. */}
      <Tabs
        key={`${key} ${versionId}`}
        value={shown}
        onChange={next => next !== shown && confirmLeaving() && setTab(next)}
        keepMounted={false}
      >
        <TabList shown={shown}>
          <Tabs.Tab value="preview">Preview</Tabs.Tab>
          <Tabs.Tab value="query">Query</Tabs.Tab>
          <Tabs.Tab value="properties">Properties</Tabs.Tab>
          <Tabs.Tab value="versions">Versions</Tabs.Tab>
          <Tabs.Tab value="lock">Protection</Tabs.Tab>
        </TabList>
        <Space h="md" />
        {head.isPending && <Skeleton h={200} />}
        {isDeleted && (
          <Alert color="gray" mb="md">
            This object is deleted. Older versions of it can be restored, if there are some.
          </Alert>
        )}
        {head.error && !isDeleted && <ErrorNotice error={head.error} what="read this object" />}
        <Tabs.Panel value="preview">{head.data && <Preview name={name} head={head.data} />}</Tabs.Panel>
        <Tabs.Panel value="query">
          <Suspense fallback={<Skeleton h={200} />}>
            {head.data && <Query name={name} size={head.data.size} />}
          </Suspense>
        </Tabs.Panel>
        <Tabs.Panel value="properties">{head.data && <Properties name={name} head={head.data} />}</Tabs.Panel>
        <Tabs.Panel value="versions">
          <Versions name={name} onChange={onChange} onRestore={onRestore} />
        </Tabs.Panel>
        <Tabs.Panel value="lock">{head.data && <ObjectLock name={name} head={head.data} />}</Tabs.Panel>
      </Tabs>
      {dialog === "share" && <ShareLink name={name} currentVersion={head.data?.versionId} onClose={closeDialog} />}
      {dialog === "delete" && (
        <DeleteObject
          name={name}
          isMarker={isDeleted && name.versionId !== undefined}
          onChange={onChange}
          onDone={onClose}
          onClose={closeDialog}
        />
      )}
      {dialog === "rename" && (
        <Suspense>
          <RenameObject name={name} onChange={onChange} onDone={closeAll} onClose={closeDialog} />
        </Suspense>
      )}
      {dialog === "transfer" && head.data && (
        <Suspense>
          <TransferEntries
            bucket={name.bucket}
            prefix={folderOf(key)}
            entries={[{ object: { key, ...head.data } }]}
            onChange={onChange}
            onDone={closeAll}
            onClose={closeDialog}
          />
        </Suspense>
      )}
    </SidePanel>
  );
}
