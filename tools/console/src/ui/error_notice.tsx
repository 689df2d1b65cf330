import { Alert, Button, Text } from "@mantine/core";
import { Declined } from "./consent";
import { isDenied, messageOf } from "./errors";
import { CircleAlert, Lock } from "./icons";

/** Says what went wrong with a part of a page. The rest of the page stays usable. */
export function ErrorNotice({ error, what, retry }: { error: unknown; what?: string; retry?: () => void }) {
  if (error instanceof Declined) return null;
  const denied = isDenied(error);
  const title = denied ? `You do not have permission${what ? ` to ${what}` : ""}` : `Could not ${what ?? "do this"}`;
  return (
    <Alert
      color={denied ? "gray" : "red"}
      icon={denied ? <Lock size={18} /> : <CircleAlert size={18} />}
      title={title}
      role={denied ? "note" : "alert"}
    >
      <Text size="sm" style={{ overflowWrap: "anywhere" }}>
        {messageOf(error)}
      </Text>
      {retry && !denied && (
        <Button size="compact-sm" variant="light" color="red" mt="xs" onClick={retry}>
          Try again
        </Button>
      )}
    </Alert>
  );
}
