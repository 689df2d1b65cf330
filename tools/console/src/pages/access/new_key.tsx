import { Alert, Button, Modal, Stack, Text } from "@mantine/core";
import type { CreatedKey } from "../../admin/types";
import { Copyable } from "../../ui/copy";
import { Download } from "../../ui/icons";
import { saveFile } from "../../ui/save_file";

interface NewKeyProps {
  title?: string;
  created: CreatedKey;
  onClose: () => void;
}

/** Shows the secret key, which the server never tells again. */
export function NewKey({ title = "The new access key", created, onClose }: NewKeyProps) {
  const { accessKey, secretKey } = created;
  const save = () => {
    const text = `[default]\naws_access_key_id = ${accessKey}\naws_secret_access_key = ${secretKey}\n`;
    saveFile(`credentials-${accessKey}`, "text/plain", text);
  };
  return (
    <Modal opened onClose={onClose} title={title} closeOnClickOutside={false} closeOnEscape={false}>
      <Stack>
        <Alert color="yellow">Copy the secret key now. It is not shown again.</Alert>
        <div>
          <Text size="sm" fw={600}>
            Access key
          </Text>
          <Copyable text={accessKey} />
        </div>
        <div>
          <Text size="sm" fw={600}>
            Secret key
          </Text>
          <Copyable text={secretKey} />
        </div>
        <Button variant="default" leftSection={<Download size={16} />} onClick={save}>
          Save as a credentials file
        </Button>
        <Button onClick={onClose}>Done</Button>
      </Stack>
    </Modal>
  );
}
