import { Button, Checkbox, Group, Select, Stack, Text, Textarea } from "@mantine/core";
import { useState } from "react";
import { createLink, urlOfLink } from "../../admin/client";
import type { LinkInfo } from "../../admin/types";
import { pageLink, TextLink } from "../../router";
import { type ObjectName, snapshotOfBucket } from "../../s3/names";
import { CopyButton } from "../../ui/copy";
import { Dialog } from "../../ui/dialog";
import { ErrorNotice } from "../../ui/error_notice";
import { baseName, formatDate } from "../../ui/format";
import { Share2 } from "../../ui/icons";
import { useAction } from "../../ui/use_action";
import { PresignedLink } from "./presigned_link";

const DAY = 86_400;
/** Leaves the choice to the server, which knows what the user may choose. */
const LONGEST = "longest";
const EXPIRIES = [
  { value: LONGEST, label: "As long as you may, up to 30 days" },
  { value: "3600", label: "1 hour" },
  { value: String(DAY), label: "1 day" },
  { value: String(7 * DAY), label: "7 days" },
  { value: String(365 * DAY), label: "1 year (needs a permission)" },
  { value: "0", label: "Until it is revoked (needs a permission)" },
];

const isFolder = (path: string) => path === "" || path.endsWith("/");

interface ShareLinkProps {
  name: ObjectName;
  /** The version that the object has now, if the bucket has versions. */
  currentVersion?: string;
  onClose: () => void;
}

/** Shares an object. A lasting link leads to the current object, so old versions and snapshots get a presigned URL. */
export function ShareLink({ name, currentVersion, onClose }: ShareLinkProps) {
  const [isPresigned, setPresigned] = useState(Boolean(name.versionId || snapshotOfBucket(name.bucket)));
  if (isPresigned) return <PresignedLink name={name} currentVersion={currentVersion} onClose={onClose} />;
  return <LastingLink bucket={name.bucket} path={name.key} onPresign={() => setPresigned(true)} onClose={onClose} />;
}

/** Shares the folder that is shown, with all its subfolders. */
export function ShareFolder({ bucket, prefix }: { bucket: string; prefix: string }) {
  const [isOpen, setOpen] = useState(false);
  if (snapshotOfBucket(bucket)) return null;
  return (
    <>
      <Button variant="default" leftSection={<Share2 size={16} />} onClick={() => setOpen(true)}>
        Link to folder
      </Button>
      {isOpen && <LastingLink bucket={bucket} path={prefix} onClose={() => setOpen(false)} />}
    </>
  );
}

interface LastingLinkProps {
  bucket: string;
  /** The key of an object, or the prefix of a folder. */
  path: string;
  onPresign?: () => void;
  onClose: () => void;
}

function LastingLink({ bucket, path, onPresign, onClose }: LastingLinkProps) {
  const [expiry, setExpiry] = useState(LONGEST);
  const [follows, setFollows] = useState(false);
  const create = useAction({
    mutationFn: () => {
      const expiresSeconds = expiry === LONGEST ? null : Number(expiry);
      return createLink({ bucket, key: path, expiresSeconds, ...(follows && { follows }) });
    },
    meta: { showsError: true },
  });
  return (
    <Dialog onClose={onClose} title={`Share ${baseName(path) || bucket}`}>
      {create.data ? (
        <CreatedLink link={create.data} />
      ) : (
        <form
          onSubmit={event => {
            event.preventDefault();
            create.mutate();
          }}
        >
          <Stack>
            <Select
              label="The link works for"
              data={EXPIRIES}
              value={expiry}
              onChange={value => setExpiry(value ?? LONGEST)}
              allowDeselect={false}
            />
            {!isFolder(path) && (
              <Checkbox
                label="Also share later content with this name"
                checked={follows}
                onChange={event => setFollows(event.currentTarget.checked)}
              />
            )}
            {create.error && <ErrorNotice error={create.error} what="create the link" />}
            <Button type="submit" loading={create.isPending}>
              Create link
            </Button>
            {onPresign && (
              <Button variant="subtle" onClick={onPresign}>
                Use a presigned URL instead
              </Button>
            )}
          </Stack>
        </form>
      )}
    </Dialog>
  );
}

function CreatedLink({ link }: { link: LinkInfo }) {
  const url = urlOfLink(link) ?? "";
  const followed = `whatever is stored ${isFolder(link.key) ? "in this folder" : "under this name"}`;
  return (
    <Stack>
      <Group gap="xs" align="flex-start" wrap="nowrap">
        <Textarea label="Link" readOnly value={url} rows={3} flex={1} onFocus={event => event.currentTarget.select()} />
        <CopyButton text={url} label="Copy the link" />
      </Group>
      <Text size="sm">
        Everybody who has the link can read {link.sharesOneContent ? "the present content of this file" : followed}
        {link.expiresUnixMs !== null && ` until ${formatDate(new Date(link.expiresUnixMs))}`}.{" "}
        {link.sharesOneContent && "The link stops working if the file changes. "}
        {link.reason && `The link works, but ${link.reason}. `}
        {link.isOfSession ? "The link ends when you sign out." : "Signing out does not end the link."} You can revoke it
        under <TextLink href={pageLink(["access", "links"])}>Links</TextLink>.
      </Text>
    </Stack>
  );
}
