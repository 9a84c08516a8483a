package blobstest

import (
	"fmt"
	"net"
	"os/user"
	"testing"
)

// swiftDefaults starts the configuration of each Swift server. With workers = 0, a server starts no other process.
const swiftDefaults = `[DEFAULT]
swift_dir = %[1]s
devices = %[1]s/devices
mount_check = false
disable_fallocate = true
user = %[2]s
workers = 0
log_level = WARNING
log_udp_host = 127.0.0.1
log_udp_port = %[3]s
bind_ip = 127.0.0.1
bind_port = %[4]s
node_timeout = 60
conn_timeout = 10
container_update_timeout = 30
`

// swiftProxy lists all middleware that s3api needs. Swift stores a multipart upload as a static large object (slo).
const swiftProxy = `[pipeline:main]
pipeline = catch_errors gatekeeper proxy-logging cache listing_formats s3api tempauth copy slo dlo versioned_writes proxy-logging proxy-server
[app:proxy-server]
use = egg:swift#proxy
account_autocreate = true
[filter:cache]
use = egg:swift#memcache
memcache_servers = 127.0.0.1:%s
[filter:tempauth]
use = egg:swift#tempauth
user_pontoon_registry = %s .admin
[filter:s3api]
use = egg:swift#s3api
max_upload_part_num = 10000
[filter:slo]
use = egg:swift#slo
max_manifest_segments = 10000
[filter:proxy-logging]
use = egg:swift#proxy_logging
`

// startSwift runs OpenStack Swift with its S3 API, and one copy of each object.
func startSwift(t testing.TB) S3Server {
	in := newInstallation(t, "apt-get install swift swift-proxy swift-account swift-container swift-object memcached")
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	syslog, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:0") // Swift always logs to syslog too.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syslog.Close() }) // never read
	_, syslogPort, _ := net.SplitHostPort(syslog.LocalAddr().String())
	start := func(server, port, sections string) {
		settings := fmt.Sprintf(swiftDefaults, in.dir, me.Username, syslogPort, port) + sections
		in.start("swift-"+server+"-server", in.write(server+".conf", settings), "--verbose")
	}
	in.write("swift.conf", "[swift-hash]\nswift_hash_path_suffix = pontoon\n")
	in.write("devices/disk/created", "")
	ports := in.ports(5)
	in.start("memcached", "-u", me.Username, "-l", "127.0.0.1", "-p", ports[3], "-U", "0")
	servers := []string{"account", "container", "object"}
	for i, server := range servers {
		in.run("swift-ring-builder", server+".builder", "create", "2", "1", "1")
		in.run("swift-ring-builder", server+".builder", "add", "r1z1-127.0.0.1:"+ports[i]+"/disk", "1")
		in.run("swift-ring-builder", server+".builder", "rebalance")
	}
	for i, server := range servers {
		start(server, ports[i], fmt.Sprintf("[pipeline:main]\npipeline = %s-server\n[app:%[1]s-server]\nuse = egg:swift#%[1]s\n", server))
	}
	proxy := fmt.Sprintf(swiftProxy, ports[3], realServerSecret)
	for _, filter := range []string{"catch_errors", "gatekeeper", "listing_formats", "copy", "dlo", "versioned_writes"} {
		proxy += fmt.Sprintf("[filter:%s]\nuse = egg:swift#%[1]s\n", filter)
	}
	start("proxy", ports[4], proxy)
	return in.createBucket(ports[4], "pontoon:registry")
}
