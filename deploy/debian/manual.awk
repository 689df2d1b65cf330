# Prints the manual page of a program, made from what it and its subcommands say with --help:
#
#   awk -v binary=target/release/bucketsctl -f manual.awk | man -l -

function escaped(text) {
    gsub(/\\/, "\\e", text)
    gsub(/-/, "\\-", text)
    return text ~ /^['.]/ ? "\\&" text : text
}

# Prints what `binary PATH --help` says, then the same for its subcommands.
function describe(path, command, line, section, is_command, names, count, i, at) {
    command = emulator " '" binary "'" path " --help"
    while ((command | getline line) > 0) {
        if (line == "") {
            print ".PP"
        } else if (line ~ /^Usage: /) {
            print ".B " escaped(substr(line, 8))
        } else if (line ~ /^[A-Z][a-z ]*:$/) {
            section = line
            print ".PP\n" line
        } else if (line ~ /^        /) {
            # The description of the option in the line before.
            sub(/^ +/, "", line)
            print ".RS\n" escaped(line) "\n.RE"
        } else if (line ~ /^  /) {
            sub(/^ +/, "", line)
            at = match(line, /  +/)
            # The overview groups its commands under headings of its own.
            is_command = section == "Commands:" || !path && line ~ /^[a-z][-a-z]*  +[A-Z]/
            if (is_command && line !~ /^help /) names[++count] = substr(line, 1, index(line, " ") - 1)
            if (at) print ".TP\n.B " escaped(substr(line, 1, at - 1)) "\n" escaped(substr(line, at + RLENGTH))
            else print ".PP\n.B " escaped(line)
        } else {
            print escaped(line)
        }
    }
    close(command)
    if (count && !path) print ".SH COMMANDS"
    for (i = 1; i <= count; i++) {
        print ".SS " escaped(program path " " names[i])
        describe(path " " names[i])
    }
}

BEGIN {
    program = binary
    sub(/.*\//, "", program)
    (emulator " '" binary "' --version") | getline version
    (emulator " '" binary "' -h") | getline about
    sub(/^Buckets: /, "", about)
    printf ".TH %s 1 \"%s\" \"%s\"\n", toupper(program), date, version
    printf ".SH NAME\n%s \\- %s\n.SH DESCRIPTION\n", program, escaped(about)
    describe("")
    print ".SH SEE ALSO\n.BR bucketsd (1),\n.BR bucketsctl (1),\n.BR bucketsbench (1)"
}
