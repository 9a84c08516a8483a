package blobstest

import (
	"fmt"
	"testing"
)

// cephConfig is a cluster of one monitor and one OSD that keeps its objects in memory. It has no manager, and so no telemetry.
const cephConfig = `[global]
fsid = 7a1f7f0e-3c53-4a55-9d3c-706f6e746f6f
mon_host = [v2:127.0.0.1:%[2]s]
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
ms_mon_client_mode = crc
ms_bind_msgr1 = false
run_dir = %[1]s
crash_dir = %[1]s
admin_socket = ""
log_file = ""
mon_cluster_log_file = %[1]s/cluster.log
mon_data = %[1]s/mon
mon_data_avail_crit = 1
mon_allow_pool_size_one = true
osd_data = %[1]s/osd
osd_objectstore = memstore
memstore_device_bytes = 8589934592
osd_crush_chooseleaf_type = 0
osd_pool_default_size = 1
osd_pool_default_pg_num = 4
osd_pool_default_pg_autoscale_mode = off
rgw_data = %[1]s/rgw
rgw_frontends = beast endpoint=127.0.0.1:%[3]s
rgw_thread_pool_size = 32
rgw_gc_obj_min_wait = 10
rgw_gc_processor_period = 10
`

// startCeph runs Ceph's S3 gateway.
func startCeph(t testing.TB) S3Server {
	in := newInstallation(t, "apt-get install ceph-mon ceph-osd radosgw")
	ports := in.ports(2)
	conf := "--conf=" + in.write("ceph.conf", fmt.Sprintf(cephConfig, in.dir, ports[0], ports[1]))
	in.write("osd/created", "")
	in.write("rgw/created", "")
	in.run("monmaptool", conf, "--create", "--addv", "a", "[v2:127.0.0.1:"+ports[0]+"]",
		"--fsid", "7a1f7f0e-3c53-4a55-9d3c-706f6e746f6f", "monmap")
	in.run("ceph-mon", conf, "--mkfs", "-i", "a", "--monmap", "monmap")
	in.start("ceph-mon", conf, "-d", "-i", "a", "--public-addr", "v2:127.0.0.1:"+ports[0])
	const osd = "0d5f7f0e-3c53-4a55-9d3c-706f6e746f6f"
	in.run("ceph", conf, "osd", "new", osd)
	in.run("ceph-osd", conf, "--mkfs", "-i", "0", "--osd-uuid", osd)
	in.start("ceph-osd", conf, "-d", "-i", "0")
	in.run("radosgw-admin", conf, "user", "create", "--uid=pontoon", "--display-name=pontoon",
		"--access-key=pontoon", "--secret-key="+realServerSecret)
	in.start("radosgw", conf, "-d")
	return in.createBucket(ports[1], "pontoon")
}
