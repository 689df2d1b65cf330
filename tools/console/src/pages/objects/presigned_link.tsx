import { Alert, Button, Group, PasswordInput, Select, Stack, Text, Textarea } from "@mantine/core";
import { useState } from "react";
import { presignRequest, ServiceError } from "../../aws/request";
import { type ObjectName, pathOf } from "../../s3/names";
import { headObject } from "../../s3/objects";
import { currentSession } from "../../session/session";
import { ownKeys } from "../../session/sign_in";
import { CopyButton } from "../../ui/copy";
import { Dialog } from "../../ui/dialog";
import { ErrorNotice } from "../../ui/error_notice";
import { baseName, formatDate } from "../../ui/format";
import { useAction } from "../../ui/use_action";

const HOUR = 3600;
const EXPIRIES = [
  { value: String(HOUR), label: "1 hour" },
  { value: String(8 * HOUR), label: "8 hours" },
  { value: String(24 * HOUR), label: "1 day" },
  { value: String(7 * 24 * HOUR), label: "7 days, the longest" },
];

interface Link {
  url: string;
  until: Date;
  /** Whether it shows this version only, not what is stored under the name later. */
  isOfVersion: boolean;
  /** Whether the session has signed the link, so that signing out ends the link. */
  isOfSession: boolean;
}

/** The version that a link shows; undefined: whatever is stored under the name. The version `null` can be overwritten. */
async function sharedVersion(name: ObjectName, currentVersion: string | undefined): Promise<string | undefined> {
  if (name.versionId || !currentVersion || currentVersion === "null") return name.versionId;
  try {
    await headObject({ ...name, versionId: currentVersion });
    return currentVersion;
  } catch (error) {
    // Reading a version needs a permission of its own.
    if (error instanceof ServiceError && error.status === 403) return undefined;
    throw error;
  }
}

interface PresignedLinkProps {
  name: ObjectName;
  /** The version that the object has now, if the bucket has versions. */
  currentVersion?: string;
  onClose: () => void;
}

/** Signs a URL with which everybody can read one version of an object. The URL cannot be revoked. */
export function PresignedLink({ name, currentVersion, onClose }: PresignedLinkProps) {
  const session = currentSession();
  const { signInKey } = session;
  const [seconds, setSeconds] = useState(HOUR);
  const [secretKey, setSecretKey] = useState("");
  const outlivesSession = Date.now() + seconds * 1000 > session.expiresUnixMs;

  const create = useAction({
    mutationFn: async (): Promise<Link> => {
      const signer = signInKey && secretKey ? await ownKeys(session, signInKey, secretKey) : session;
      const end = Date.now() + seconds * 1000;
      const until = signer === session ? Math.min(end, session.expiresUnixMs) : end;
      const versionId = await sharedVersion(name, currentVersion);
      const url = presignRequest(signer, { path: pathOf(name), query: { versionId } }, seconds);
      return { url, until: new Date(until), isOfVersion: versionId !== undefined, isOfSession: signer === session };
    },
    meta: { showsError: true },
  });
  const change = (apply: () => void) => {
    create.reset();
    apply();
  };
  return (
    <Dialog onClose={onClose} title={`Share ${baseName(name.key)}`}>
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
            value={String(seconds)}
            onChange={value => change(() => setSeconds(Number(value ?? HOUR)))}
            allowDeselect={false}
          />
          <Alert color="blue">
            <Text size="sm" mb={signInKey ? "xs" : 0}>
              The link stops working when you sign out
              {outlivesSession && `, and at the latest on ${formatDate(new Date(session.expiresUnixMs))}`}.
              {signInKey && " With your secret key it works for the whole time."}
            </Text>
            {signInKey && (
              <PasswordInput
                label={`Secret key of ${signInKey}`}
                description="Optional. It is used for this link and not stored."
                autoComplete="off"
                value={secretKey}
                onChange={event => change(() => setSecretKey(event.currentTarget.value))}
              />
            )}
          </Alert>
          {create.error && <ErrorNotice error={create.error} what="create the link" />}
          {create.data ? (
            <>
              <Group gap="xs" align="flex-start" wrap="nowrap">
                <Textarea
                  label="Link"
                  readOnly
                  value={create.data.url}
                  rows={4}
                  flex={1}
                  onFocus={event => event.currentTarget.select()}
                />
                <CopyButton text={create.data.url} label="Copy the link" />
              </Group>
              <Text size="sm">
                Everybody who has the link can read{" "}
                {create.data.isOfVersion ? "this version of the object" : "whatever is stored under this name"} until{" "}
                {formatDate(create.data.until)}
                {create.data.isOfSession ? ", or until you sign out." : ". Signing out does not end it."}
              </Text>
            </>
          ) : (
            <Button type="submit" loading={create.isPending}>
              Create link
            </Button>
          )}
        </Stack>
      </form>
    </Dialog>
  );
}
