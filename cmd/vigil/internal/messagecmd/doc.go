// Package messagecmd has the commands that send and receive messages: vigil pub, sub, req, reply, ping and check.
//
// Each command has a file with its name, and a struct with its flags. The other files are shared: message.go fills in
// placeholders such as {{Count}}, input.go reads standard input, print.go and report.go write what arrives, and
// shell.go runs the user's commands.
package messagecmd
