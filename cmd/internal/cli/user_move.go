package cli

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxMoveFileBytes limits the file of `pontoon user move`.
const maxMoveFileBytes = 1 << 20

func newUserMove(a *app) *cobra.Command {
	req := &adminv1.MoveUsersRequest{}
	var consent verb.Consent
	var path string
	cmd := &cobra.Command{
		Use: "move [NAME [NEW-NAME]]", Short: "Change the name or the source of users, who keep their roles and objects",
		Long: "Change the name or the source of users. They keep their roles, projects, replication rules and webhooks. Their sessions\n" +
			"and personal access tokens end, and so does the former login. The command prints the edits that your files need.\n\n" +
			"With --all-from or --file, the command asks first. It exits with code 1 if it skips a user whom you named.",
		Example: "  pontoon user move ann --source ldap\n  pontoon user move ann ann@example.com --source corp\n" +
			"  pontoon user move --all-from local --source ldap\n  pontoon user move --file addresses.csv",
		Args: maxArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch hasName, hasFile, hasAll := len(args) > 0, path != "", req.GetAllFrom() != ""; {
			case hasName && !hasFile && !hasAll:
				req.Users = []*adminv1.UserNames{{Name: args[0], NewName: optionalArg(args[1:])}}
			case hasFile && !hasName && !hasAll:
				req.Users, err = a.readUserNames(path)
			case !hasAll || hasName || hasFile:
				err = usageErrorf(cmd, "expected one of NAME, --file and --all-from")
			}
			if err != nil {
				return err
			}
			if req.GetSource() == "" && path == "" && len(args) < 2 {
				return usageErrorf(cmd, "expected NEW-NAME or --source")
			}
			return userChange[*adminv1.MoveUsersResponse]{
				would: "would move", done: "moved", ask: len(args) == 0, named: req.GetAllFrom() == "", more: a.writeNameEdits,
				send: func(dryRun bool) (*adminv1.MoveUsersResponse, error) {
					req.DryRun = dryRun
					return call(cmd.Context(), a, identityService.withTimeout(bulkTimeout), identityClient.MoveUsers, req)
				},
			}.run(a, cmd, consent)
		},
	}
	cmd.Flags().StringVar(&req.Source, "source", "", "the new `source`: local, ldap or the name of an OIDC provider")
	cmd.Flags().StringVar(&req.AllFrom, "all-from", "", "move all users of this `source`, which may also be htpasswd")
	cmd.Flags().StringVar(&path, "file", "", "move the users in a CSV `FILE` with lines of NAME,NEW-NAME or NAME (- reads standard input)")
	cmd.Flags().BoolVar(&req.Merge, "merge", false, "if the new name already has a user, give the roles and objects to that user")
	consent.Flags(cmd)
	return cmd
}

func (a *app) readUserNames(path string) (users []*adminv1.UserNames, _ error) {
	body, err := yamlfile.Read(path, a.in, maxMoveFileBytes)
	if err != nil {
		return nil, err
	}
	r := csv.NewReader(yamlfile.UTF8(bytes.NewReader(body)))
	r.FieldsPerRecord, r.Comment, r.TrimLeadingSpace = -1, '#', true
	for {
		record, err := r.Read()
		if errors.Is(err, io.EOF) {
			return users, nil
		}
		if err != nil {
			return nil, &exitError{exitUsage, fmt.Errorf("%s: %w", path, err)}
		}
		if err := checkMoveRecord(record); err != nil {
			line, _ := r.FieldPos(0)
			return nil, &exitError{exitUsage, fmt.Errorf("%s:%d: %w", path, line, err)}
		}
		if name, newName := strings.TrimSpace(record[0]), strings.TrimSpace(optionalArg(record[1:])); name != "" || newName != "" {
			users = append(users, &adminv1.UserNames{Name: name, NewName: newName})
		}
	}
}

// checkMoveRecord rejects the usual mistakes of a spreadsheet's export.
func checkMoveRecord(record []string) error {
	switch {
	case len(record) > 2:
		return fmt.Errorf("got %d columns, expected NAME,NEW-NAME or NAME", len(record))
	case !utf8.ValidString(strings.Join(record, ",")):
		return errors.New("the encoding is not supported: save the file as UTF-8")
	case len(record) == 1 && strings.ContainsAny(strings.TrimSpace(record[0]), ";\t"):
		return errors.New("got a semicolon or a tab, expected a comma between the columns")
	case len(record) == 2 && strings.HasPrefix(record[1], "#"):
		return fmt.Errorf("the new name %q looks like the error of a spreadsheet formula", record[1])
	}
	return nil
}

func (a *app) writeNameEdits(w io.Writer, res *adminv1.MoveUsersResponse) {
	var rows [][]string
	for _, e := range res.GetEdits() {
		rows = append(rows, []string{cmp.Or(e.GetSource(), "access rules file"), e.GetObject(), e.GetSubject(), e.GetNewSubject()})
	}
	if len(rows) > 0 {
		verb.Say(w, "")
		verb.Say(w, "Make these edits in your files, or the next apply grants the roles to the former names again:")
		a.writeTable(w, "SOURCE\tOBJECT\tREPLACE\tWITH", rows)
	}
}
