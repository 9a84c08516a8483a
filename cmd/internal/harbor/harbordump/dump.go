// Package harbordump reads credentials from a plain-format pg_dump of Harbor's database.
//
// # Guarantees
//
//   - Read returns a Dump only if the input is complete, because an import revokes the credentials that it does not find.
//   - It reads the input once, and its memory does not depend on the tables that it skips.
//   - No error contains a secret, a hash or a salt.
//
// # Non-guarantees
//
//   - A dump has no checksum, so rows that were deleted with an editor are not detected.
package harbordump

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// builtInAdmin is the ID of the user admin, who cannot be deleted and is a local user in every authentication mode.
const builtInAdmin = 1

// Dump holds the rows that concern credentials.
type Dump struct {
	settings map[string]string
	// users are all users that are not deleted, by ID.
	users      map[int64]user
	oidcUsers  map[int64]oidcUser
	robots     []*adminv1.HarborCredential
	registries []row
	// encrypted are all values that need the Key.
	encrypted []string
}

type user struct {
	password *adminv1.HarborCredential
	comment  string
}

type oidcUser struct {
	subiss, secret, token string
	updated               *timestamppb.Timestamp
}

// Open opens a dump file. It explains pg_dump's directory format.
func Open(path string) (*os.File, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return nil, formatError("a directory, as in pg_dump's directory format", "pg_restore -f -")
	}
	return os.Open(path)
}

// Read reads a whole dump.
func Read(in io.Reader) (*Dump, error) {
	d := &Dump{settings: map[string]string{}, users: map[int64]user{}, oidcUsers: map[int64]oidcUser{}}
	tables := map[string]*table{
		"harbor_user": {columns: strings.Fields("user_id username email password salt password_version deleted"), add: d.addUser},
		"oidc_user":   {columns: strings.Fields("user_id secret subiss"), add: d.addOIDCUser},
		"properties":  {columns: strings.Fields("k v"), add: d.addSetting},
		"registry":    {columns: strings.Fields("name url type access_key access_secret"), add: d.addRegistry},
		"robot":       {columns: strings.Fields("id name project_id secret salt expiresat disabled visible"), add: d.addRobot},
	}
	if err := scan(in, tables); err != nil {
		return nil, err
	}
	if err := checkTables(tables); err != nil {
		return nil, err
	}
	if _, ok := d.users[builtInAdmin]; !ok {
		return nil, errors.New("the table harbor_user is incomplete, because it lacks Harbor's built-in admin: " + dumpAdvice)
	}
	return d, nil
}

func checkTables(tables map[string]*table) error {
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		switch t := tables[name]; {
		case t.copied:
		case t.created:
			return fmt.Errorf("the dump has no data for the table %s: run pg_dump without --schema-only and --exclude-table-data", name)
		default:
			missing = append(missing, name)
		}
	}
	switch len(missing) {
	case 0:
		return nil
	case len(tables):
		return errors.New("the dump has none of Harbor's tables, so it may be of another database: " + dumpAdvice)
	}
	return fmt.Errorf("the dump lacks tables: dump the whole database, or add -t %s to pg_dump", strings.Join(missing, " -t "))
}

func (d *Dump) addSetting(r row) error {
	d.settings[r["k"]] = r["v"]
	d.noteEncrypted(r["v"])
	return nil
}

func (d *Dump) addRegistry(r row) error {
	d.registries = append(d.registries, maps.Clone(r))
	d.noteEncrypted(r["access_secret"])
	return nil
}

func (d *Dump) noteEncrypted(value string) {
	if strings.HasPrefix(value, encryptedPrefix) {
		d.encrypted = append(d.encrypted, value)
	}
}

func (d *Dump) addUser(r row) error {
	p := parser{row: r}
	password := &adminv1.HarborCredential{
		Kind: "password", Id: p.integer("user_id"), Updated: p.updated(),
		Name: r["username"], Subject: harbor.UserSubject(r["username"]), Email: r["email"], FullName: r["realname"],
		Hash: r["password"], Salt: r["salt"], PasswordVersion: r["password_version"],
	}
	if !p.boolean("deleted") {
		d.users[password.GetId()] = user{password, r["comment"]}
	}
	return p.err
}

func (d *Dump) addOIDCUser(r row) error {
	p := parser{row: r}
	d.oidcUsers[p.integer("user_id")] = oidcUser{subiss: r["subiss"], secret: r["secret"], token: r["token"], updated: p.updated()}
	d.noteEncrypted(r["secret"])
	return p.err
}

// lastExpiry is the end of the year 2261, after which Unix nanoseconds overflow. A later expiry is imported as none.
const lastExpiry = 9214646399

func (d *Dump) addRobot(r row) error {
	p := parser{row: r}
	var project string
	if p.integer("project_id") != 0 {
		project, _, _ = strings.Cut(r["name"], "+")
	}
	robot := &adminv1.HarborCredential{
		Kind: "robot", Id: p.integer("id"), Updated: p.updated(), Name: r["name"], Subject: harbor.RobotSubject(project, r["name"]),
		Hash: r["secret"], Salt: r["salt"], Disabled: p.boolean("disabled"),
	}
	if expires := p.integer("expiresat"); expires != -1 && expires <= lastExpiry {
		robot.Expires = &timestamppb.Timestamp{Seconds: max(expires, 1)} // 0 has expired in Harbor, but means never in Pontoon
	}
	if p.boolean("visible") { // the others belong to running scans
		d.robots = append(d.robots, robot)
	}
	return p.err
}

// parser converts the values of a row, and keeps the last error.
type parser struct {
	row row
	err error
}

// integer returns 0 for NULL, as Harbor does.
func (p *parser) integer(column string) int64 {
	n, err := strconv.ParseInt(p.row[column], 10, 64)
	if err != nil && p.row[column] != "" {
		p.err = fmt.Errorf("column %s: expected an integer", column)
	}
	return n
}

func (p *parser) boolean(column string) bool {
	value, err := strconv.ParseBool(p.row[column])
	if err != nil {
		p.err = fmt.Errorf("column %s: expected t or f", column)
	}
	return value
}

func (p *parser) updated() *timestamppb.Timestamp {
	if p.row["update_time"] == "" {
		return nil
	}
	t, ok := verb.ParseTime(p.row["update_time"], time.UTC)
	if !ok {
		p.err = errors.New("column update_time: expected a timestamp")
	}
	return timestamppb.New(t)
}
