import { Stack, Text, TextInput, Title } from "@mantine/core";
import { plainUrl } from "../../aws/request";
import { replaceMetadata } from "../../s3/copy";
import { type ObjectName, pathOf } from "../../s3/names";
import type { ObjectHead } from "../../s3/objects";
import { Copyable } from "../../ui/copy";
import { checkUnchanged } from "../../ui/draft";
import { Facts } from "../../ui/facts";
import { formatBytes, formatDate, plural } from "../../ui/format";
import { PairsEditor } from "../../ui/pairs_editor";
import { SaveBar } from "../../ui/save_bar";
import { TagsEditor } from "../../ui/tags_editor";
import { useDraft } from "../../ui/use_draft";
import { useHead } from "./use_head";

const TAGS_MAX = 10;
const REPLICATION: Record<string, string> = {
  PENDING: "waits to be copied",
  COMPLETED: "copied to all targets",
  FAILED: "a target has refused it, or has something newer",
  REPLICA: "a copy from another deployment",
};

export function Properties({ name, head }: { name: ObjectName; head: ObjectHead }) {
  return (
    <Stack gap="xl">
      <Facts
        facts={[
          ["Name", name.key],
          ["S3 URI", <Copyable key="uri" text={`s3://${name.bucket}/${name.key}`} />],
          ["URL", <PlainUrl key="url" name={name} />],
          ["Size", `${formatBytes(head.size)} (${plural(head.size, "byte")})`],
          ["Modified", formatDate(head.modified)],
          ["ETag", head.etag],
          ["Version", head.versionId],
          ["Storage class", head.storageClass],
          ["Replication", head.replication && (REPLICATION[head.replication] ?? head.replication)],
          ["Encryption", head.encryption],
          ["Expires", head.expiration?.match(/expiry-date="([^"]+)"/)?.[1]],
          ...Object.entries(head.contentHeaders).map(([header, value]): [string, string] => [header, value]),
        ]}
      />
      <section>
        <Title order={2} mb="sm">
          Tags
        </Title>
        <TagsEditor path={pathOf(name)} versionId={name.versionId} max={TAGS_MAX} />
      </section>
      <section>
        <Title order={2} mb={4}>
          Type and metadata
        </Title>
        <MetadataEditor name={name} head={head} />
      </section>
    </Stack>
  );
}

function PlainUrl({ name }: { name: ObjectName }) {
  return (
    <>
      <Copyable text={plainUrl({ path: pathOf(name), query: { versionId: name.versionId } })} />
      <Text size="xs" c="dimmed">
        Without keys, it only works if the object is public. Otherwise use “Share”.
      </Text>
    </>
  );
}

function editedPart({ contentType, metadata }: ObjectHead) {
  return { contentType, metadata: Object.entries(metadata) };
}

function MetadataEditor({ name, head }: { name: ObjectName; head: ObjectHead }) {
  const draft = useDraft(editedPart(head));
  const { contentType, metadata } = draft.value;
  const { refetch } = useHead(name);
  const isAscii = [contentType, ...metadata.flat()].every(text => /^[ -~]*$/.test(text));
  const save = async () => {
    const { data: present = head } = await refetch({ throwOnError: true });
    checkUnchanged(draft.start, editedPart(present));
    await replaceMetadata(name, present, contentType, metadata);
  };
  return (
    <Stack gap="sm">
      <Text size="sm" c="dimmed">
        Saving copies the object onto itself and resets its access control list, if it has one.
      </Text>
      <TextInput
        label="Content type"
        value={contentType}
        onChange={event => draft.set({ contentType: event.currentTarget.value, metadata })}
      />
      <PairsEditor
        pairs={metadata}
        onChange={pairs => draft.set({ contentType, metadata: pairs })}
        noun="metadata entry"
      />
      {!isAscii && (
        <Text size="sm" c="red" role="alert">
          Types and metadata are sent as headers, which can only contain ASCII characters. Percent-encode all others,
          for example “caf%C3%A9”.
        </Text>
      )}
      {!name.versionId && (
        <SaveBar
          {...draft}
          isValid={isAscii && metadata.every(([entry]) => /^[\w-]+$/.test(entry))}
          save={save}
          what="the metadata"
        />
      )}
    </Stack>
  );
}
