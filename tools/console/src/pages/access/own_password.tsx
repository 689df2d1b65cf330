import { Modal, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { listOwnKeys } from "../../session/own_keys";
import { currentSession } from "../../session/session";
import { ChangeSecret } from "./change_secret";

/** Changes the secret key that the user has signed in with. */
export default function OwnPassword({ signInKey, onClose }: { signInKey: string; onClose: () => void }) {
  const { userName } = currentSession();
  const keys = useQuery({ queryKey: ["own keys"], queryFn: listOwnKeys });
  if (keys.isPending) return null;
  // Only the root keys of the configuration are not stored.
  if (keys.data?.every(({ accessKey }) => accessKey !== signInKey)) {
    return (
      <Modal opened onClose={onClose} title="The root password is set on the server">
        <Text size="sm">
          Change <code>MINIO_ROOT_PASSWORD</code>, or the file that has the root keys, and restart each node. For daily
          work, create a user with the policy <code>consoleAdmin</code>.
        </Text>
      </Modal>
    );
  }
  return <ChangeSecret accessKey={signInKey} isPassword={signInKey === userName} onClose={onClose} />;
}
