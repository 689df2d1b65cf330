import { TextInput, type TextInputProps } from "@mantine/core";
import { useState } from "react";

export interface NumberFieldProps extends Omit<TextInputProps, "value" | "onChange" | "min" | "max"> {
  /** `undefined` for an empty field, and `NaN` for refused text. A form cannot be saved with `NaN`. */
  value: number | undefined;
  onChange: (value: number | undefined) => void;
  min?: number;
  max?: number;
}

interface Notation {
  parse: (text: string) => number | undefined;
  format: (value: number) => string;
  /** Tells the user what to write instead of refused text. */
  advice: string;
}

/** A field that never drops a typed character and never corrects a number. Text that is not allowed is refused with advice. */
export function NumberField(props: NumberFieldProps & Notation) {
  const { value, onChange, min = 0, max = Number.MAX_SAFE_INTEGER, parse, format, advice, ...input } = props;
  const [typed, setTyped] = useState<string>();
  const read = (text: string) => {
    const number = parse(text);
    return number !== undefined && (number < min || number > max) ? Number.NaN : number;
  };
  const isRefused = Number.isNaN(value);
  // The value also changes without typing, for example when changes are discarded.
  const text = typed !== undefined && Object.is(read(typed), value) ? typed : undefined;
  return (
    <TextInput
      autoComplete="off"
      {...input}
      value={text ?? (value === undefined || isRefused ? "" : format(value))}
      error={isRefused ? advice : input.error}
      onChange={event => {
        setTyped(event.currentTarget.value);
        onChange(read(event.currentTarget.value));
      }}
      onBlur={() => !isRefused && setTyped(undefined)}
    />
  );
}
