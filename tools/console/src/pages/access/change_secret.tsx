import { PasswordInput, Text } from "@mantine/core";
import { notifications } from "@mantine/notifications";
import { useRef, useState } from "react";
import { changeSecretKey } from "../../admin/client";
import type { CreatedKey } from "../../admin/types";
import { currentSession, endAllSessions } from "../../session/session";
import { ActionModal } from "../../ui/action_modal";
import { EndingLinks } from "./ending_links";
import { NewKey } from "./new_key";
import { useOwnSecret } from "./own_secret";
import { readPassword } from "./password";

interface ChangeSecretProps {
  accessKey: string;
  /** Whether the key has the name of its user. */
  isPassword: boolean;
  onClose: () => void;
}

/** The secret key of the key that somebody has signed in with is never generated: their session ends before they could copy it. */
export function ChangeSecret({ accessKey, isPassword, onClose }: ChangeSecretProps) {
  const isOwn = accessKey === currentSession().signInKey;
  const noun = isPassword ? "password" : "secret key";
  const own = useOwnSecret(isOwn ? `Current ${noun}` : undefined);
  const [typed, setTyped] = useState("");
  const [repeated, setRepeated] = useState("");
  const [generated, setGenerated] = useState<CreatedKey>();
  const isShowing = useRef(false);
  const { secretKey, problem } = readPassword(typed);
  const differs = isOwn && repeated !== typed;
  const change = async () => {
    const changed = await changeSecretKey(accessKey, secretKey, await own.signer());
    if (isOwn) return endAllSessions(`Your ${noun} was changed. Sign in with the new one.`);
    isShowing.current = !secretKey;
    if (secretKey) notifications.show({ message: `The ${noun} of ${accessKey} was changed.`, color: "green" });
    else setGenerated(changed);
  };
  if (generated) return <NewKey title={`The new ${noun}`} created={generated} onClose={onClose} />;
  return (
    <ActionModal
      title={isOwn ? `Change your ${noun}` : `Change the ${noun} of ${accessKey}`}
      action="Change"
      isDisabled={problem !== undefined || own.isMissing || differs || (isOwn && !secretKey)}
      onConfirm={change}
      onClose={() => isShowing.current || onClose()}
    >
      <Text size="sm">
        {isPassword && "The password is also the secret key for S3. "}The old one stops working at once, also for
        programs, sessions and shared links that depend on it. Other access keys stay valid.
      </Text>
      <EndingLinks of={{ key: accessKey }} />
      {isOwn && own.field}
      <PasswordInput
        label={`New ${noun}`}
        description={!isOwn && "Leave it empty to get a random one."}
        error={problem}
        value={typed}
        onChange={event => setTyped(event.currentTarget.value)}
        autoComplete="new-password"
      />
      {isOwn ? (
        <PasswordInput
          label={`Repeat the new ${noun}`}
          error={repeated && differs && "They are not the same."}
          value={repeated}
          onChange={event => setRepeated(event.currentTarget.value)}
          autoComplete="new-password"
        />
      ) : (
        own.field
      )}
    </ActionModal>
  );
}
