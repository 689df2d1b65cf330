import { ActionIcon, Badge, Button, Group, Skeleton, Table, Text, Tooltip } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { useBucketRights } from "../../admin/queries";
import { restoreVersion } from "../../s3/copy";
import { folderOf, type ObjectName } from "../../s3/names";
import { listObjects, type ObjectEntry } from "../../s3/objects";
import { ErrorNotice } from "../../ui/error_notice";
import { formatBytes, formatDate } from "../../ui/format";
import { Download, History, Trash2 } from "../../ui/icons";
import { useAction } from "../../ui/use_action";
import { DeleteObject } from "./delete_object";
import { download } from "./download";

interface VersionsProps {
  name: ObjectName;
  onChange: () => void;
  onRestore: () => void;
}

function canBeRestored(version: ObjectEntry): boolean {
  return !version.isLatest && !version.isDeleteMarker;
}

export function Versions({ name: { bucket, key }, onChange, onRestore }: VersionsProps) {
  const versions = useQuery({
    queryKey: ["versions", bucket, key],
    queryFn: async () => {
      const page = await listObjects({ bucket, prefix: key, withVersions: true });
      return page.objects.filter(object => object.key === key);
    },
  });
  const { mayUpload, mayDelete } = useBucketRights(bucket, folderOf(key));
  const [deleted, setDeleted] = useState<ObjectEntry>();
  const restore = useAction({
    mutationFn: (version: ObjectEntry) => restoreVersion({ bucket, key, versionId: version.versionId }),
    onSuccess: onChange,
    meta: { done: "The version was restored: it is the current one again." },
  });
  const failed = versions.error && <ErrorNotice error={versions.error} what="see the versions" />;
  if (!versions.data) return failed || <Skeleton h={120} />;
  // The list stays, because a dialog of one of its rows may be open.
  return (
    <>
      {failed}
      {versions.data.length === 1 && versions.data[0]?.versionId === "null" && (
        <Text size="sm" c="dimmed" mb="sm">
          There is only one version. To keep old versions, switch on versioning in the settings of the bucket.
        </Text>
      )}
      {mayUpload && versions.data.some(canBeRestored) && (
        <Text size="sm" c="dimmed" mb="sm">
          Restoring copies a version, with its encryption and protection but without its access control list.
        </Text>
      )}
      <Table.ScrollContainer minWidth={300}>
        <Table>
          <Table.Tbody>
            {versions.data.map(version => (
              <Table.Tr key={version.versionId}>
                <Table.Td>
                  {formatDate(version.modified)}{" "}
                  {version.isLatest && (
                    <Badge size="sm" variant="light">
                      current
                    </Badge>
                  )}
                  {version.isDeleteMarker && (
                    <Badge size="sm" color="red" variant="light">
                      deleted
                    </Badge>
                  )}
                </Table.Td>
                <Table.Td className="numeric">{!version.isDeleteMarker && formatBytes(version.size)}</Table.Td>
                <Table.Td>
                  <Group gap={4} justify="flex-end" wrap="nowrap">
                    {mayUpload && canBeRestored(version) && (
                      <Button
                        size="compact-sm"
                        variant="light"
                        leftSection={<History size={14} />}
                        loading={restore.isPending && restore.variables === version}
                        // Not called if another page is shown by then.
                        onClick={() => restore.mutate(version, { onSuccess: onRestore })}
                      >
                        Restore
                      </Button>
                    )}
                    {!version.isDeleteMarker && (
                      <Tooltip label="Download this version">
                        <ActionIcon
                          variant="subtle"
                          color="gray"
                          aria-label="Download this version"
                          onClick={() => download({ bucket, key, versionId: version.versionId })}
                        >
                          <Download size={16} />
                        </ActionIcon>
                      </Tooltip>
                    )}
                    {mayDelete && (
                      <Tooltip label="Delete this version">
                        <ActionIcon
                          variant="subtle"
                          color="red"
                          aria-label="Delete this version"
                          onClick={() => setDeleted(version)}
                        >
                          <Trash2 size={16} />
                        </ActionIcon>
                      </Tooltip>
                    )}
                  </Group>
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {deleted && (
        <DeleteObject
          name={{ bucket, key, versionId: deleted.versionId }}
          isMarker={deleted.isDeleteMarker}
          onChange={onChange}
          onClose={() => setDeleted(undefined)}
        />
      )}
    </>
  );
}
