package config

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/api/redact"
	"github.com/pontoon-registry/pontoon/api/reread"
	"github.com/pontoon-registry/pontoon/cluster/audit"
)

// AuditConfig holds the audit section.
type AuditConfig struct {
	Directory, Format, Pulls string
	Rotate                   time.Duration
	MaxSize                  int64
	Stdout                   bool
	Syslog, SyslogCA         string
}

func auditKeys(c *Config) []key {
	a := &c.Audit
	return []key{
		{path: "audit.directory", into: text{&a.Directory, nil}, doc: "Directory of the audit log. Default: audit in cluster.datadir."},
		{path: "audit.format", into: text{&a.Format, oneOf("json", "ecs")}, def: "json",
			doc: "Field names in audit records: json (Pontoon's names) or ecs (Elastic Common Schema)."},
		{path: "audit.pulls", into: text{&a.Pulls, oneOf("manifests", "all", "none")}, def: "manifests",
			doc: "Which pulls are recorded: manifests, all (also layers) or none."},
		{path: "audit.rotate", into: duration{&a.Rotate, time.Second, day}, def: "1h",
			doc: "How often an audit log file is closed, compressed and copied to the backups."},
		{
			path: "audit.maxsize",
			into: byteSize{&a.MaxSize, 0, 1 << 40},
			def:  "0",
			doc: "Maximum size of the audit log on disk. 0 means a tenth of the file system, at most 10GiB. " +
				"To set how long records are kept, use `pontoon audit retention`.",
		},
		{path: "audit.stdout", into: flag{&a.Stdout}, def: "false", doc: "Also writes each audit record to standard output."},
		{path: "audit.syslog.address", into: text{&a.Syslog, optional(syslogAddress)},
			doc: "Syslog server that also receives each audit record: udp://, tcp:// or tls://HOST:PORT, or unix:///dev/log."},
		{path: "audit.syslog.cafile", into: text{&a.SyslogCA, nil}, file: fileCA,
			doc: "PEM file with the CA certificate that verifies the syslog server. Default: the system's CAs."},
	}
}

func (c *Config) checkAudit(p *parser) {
	if size := c.Audit.MaxSize; size != 0 && size < 1<<20 {
		p.problem("audit.maxsize", "got %d bytes, expected at least 1MiB: add a unit, as in 500MiB", size)
	}
}

func syslogAddress(s string) string {
	if _, err := audit.NewSyslog(s, "", nil); err != nil {
		return err.Error()
	}
	return ""
}

// ForAudit returns the configuration of package audit. The caller adds the node, the metadata store and the archive.
func (c *Config) ForAudit(stdout audit.Sink, log *slog.Logger) (cfg audit.Config, err error) {
	a := c.Audit
	cfg = audit.Config{
		Dir: cmp.Or(a.Directory, filepath.Join(c.Cluster.DataDir, "audit")), Pulls: a.Pulls, Rotate: a.Rotate, MaxSize: a.MaxSize,
		Sinks: map[string]audit.Sink{}, Redact: redact.Text, Log: log,
	}
	if a.Format == "ecs" {
		cfg.Format = audit.ECS
	}
	if a.Stdout {
		cfg.Sinks["stdout"] = stdout
	}
	if a.Syslog == "" {
		return cfg, nil
	}
	trust := &tls.Config{MinVersion: tls.VersionTLS12}
	if a.SyslogCA != "" {
		pem, err := os.ReadFile(a.SyslogCA)
		if err != nil {
			return cfg, fmt.Errorf("audit.syslog.cafile: %w", err)
		}
		if trust.RootCAs, err = reread.Authorities(pem); err != nil {
			return cfg, fmt.Errorf("audit.syslog.cafile: %s %w", a.SyslogCA, err)
		}
	}
	cfg.Sinks["syslog"], err = audit.NewSyslog(a.Syslog, c.Cluster.NodeName, trust)
	return cfg, err
}
