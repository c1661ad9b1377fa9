package agent

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

// disks are loop devices in the place of NVMe disks, and a mount point. Every boot is a mount
// namespace of its own, so that nothing stays mounted.
type disks struct {
	t     *testing.T
	dir   string
	mount string
	count int
}

func newDisks(t *testing.T) *disks {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("loop devices and mounts need root")
	}
	dir := t.TempDir()
	return &disks{t: t, dir: dir, mount: filepath.Join(dir, "mount")}
}

// insert makes an empty disk and returns its device.
func (d *disks) insert() string {
	d.t.Helper()
	d.count++
	image := filepath.Join(d.dir, "image"+strings.Repeat("+", d.count))
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		d.t.Fatal(err)
	}
	if err := os.Truncate(image, 400<<20); err != nil { // the smallest for XFS is 300 MB
		d.t.Fatal(err)
	}
	device := strings.TrimSpace(d.run("losetup --find --show " + image))
	d.t.Cleanup(func() { d.run("losetup --detach " + device) })
	return device
}

func (d *disks) run(line string) string {
	d.t.Helper()
	out, err := exec.Command("bash", "-c", line).CombinedOutput()
	if err != nil {
		d.t.Fatalf("%s: %v: %s", line, err, out)
	}
	return string(out)
}

// boot runs disk.sh on a machine with this instance store, and then a command.
func (d *disks) boot(store, then string) (said string, err error) {
	d.t.Helper()
	root, err := harness.Root()
	if err != nil {
		d.t.Fatal(err)
	}
	script := filepath.Join(root, "terraform", "modules", "nodes", "boot", "disk.sh")
	cmd := exec.Command("unshare", "--mount", "bash", "-euc", strings.ReplaceAll(then, "DISK.SH", "bash "+script))
	cmd.Env = append(os.Environ(), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin", "DEVICES="+store, "DIRECTORY="+d.mount, "OWNER=1:1")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (d *disks) requireBoot(store, then string) {
	d.t.Helper()
	if said, err := d.boot(store, then); err != nil {
		d.t.Fatalf("%s: %v: %s", then, err, said)
	}
}

// TestTheDataOutlivesReboots boots a machine, writes, and boots it again: with its disk, and with
// the empty one that a machine has after it was stopped and started.
func TestTheDataOutlivesReboots(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := newDisks(t)
	first, second := d.insert(), d.insert()
	d.requireBoot(first, `DISK.SH; echo kept >$DIRECTORY/data; [ "$(stat -c %u:%a $DIRECTORY)" = 1:700 ]`)
	d.requireBoot(first, `DISK.SH; DISK.SH; [ "$(cat $DIRECTORY/data)" = kept ]; [ "$(findmnt -n $DIRECTORY | wc -l)" = 1 ]`)
	d.requireBoot(second, `DISK.SH; [ -z "$(ls -A $DIRECTORY)" ]`)
}

// partitioned writes a partition table with one partition, which begins at sector 1.
const partitioned = `bash -c 'printf "\x83\0\0\0\x01\0\0\0\0\x08\0\0" | dd of=$0 bs=1 seek=450 status=none
	printf "\x55\xaa" | dd of=$0 bs=1 seek=510 status=none'`

// TestDisksOfOthersAreNotFormatted wants a refusal that says what the disk has, and every byte
// to stay.
func TestDisksOfOthersAreNotFormatted(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := newDisks(t)
	for _, row := range []struct{ fill, names string }{
		{"mkfs.xfs -q -L backups", "LABEL=backups"},
		{"mkswap", "TYPE=swap"},
		{partitioned, "PTTYPE=dos"},
	} {
		device := d.insert()
		d.run("PATH=$PATH:/usr/sbin; " + row.fill + " " + device)
		before := d.run("head -c 1M " + device + " | sha256sum")
		if said, err := d.boot(device, "DISK.SH"); err == nil || !strings.Contains(said, row.names) {
			t.Errorf("%s: %v, %q", row.fill, err, said)
		}
		if after := d.run("head -c 1M " + device + " | sha256sum"); after != before {
			t.Errorf("%s: the disk has changed", row.fill)
		}
	}
	if said, err := d.boot("/dev/no-such-disk*", "DISK.SH"); err == nil || !strings.Contains(said, "no NVMe instance store") {
		t.Errorf("without a disk: %v, %q", err, said)
	}
}

// TestAStaleMountDoesNotBlockTheBoot takes away the device of what is mounted.
func TestAStaleMountDoesNotBlockTheBoot(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := newDisks(t)
	gone, device := d.insert(), d.insert()
	d.requireBoot(device, `
		alias=$(dirname $DIRECTORY)/gone
		mknod $alias b $(stat -c '0x%t 0x%T' `+gone+`)
		DEVICES=$alias DISK.SH
		touch $DIRECTORY/old
		rm $alias
		DISK.SH
		[ ! -e $DIRECTORY/old ]
		[ "$(findmnt -n -o SOURCE $DIRECTORY | tail -n 1)" = $DEVICES ]`)
	if said, err := d.boot(device, `DEVICES=`+gone+` DISK.SH; DISK.SH`); err == nil || !strings.Contains(said, gone+" is mounted") {
		t.Errorf("a disk that answers was unmounted: %v, %q", err, said)
	}
}

// TestAHungDiskStaysMounted restarts the agent while reads of the disk time out.
func TestAHungDiskStaysMounted(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := newDisks(t)
	expired := harness.WriteProgram(t, "timeout", []byte("#!/bin/sh\nexit 124\n"))
	d.requireBoot(d.insert(), `
		DISK.SH
		mount -o remount,nosuid $DIRECTORY # a new mount would lack the option
		PATH=`+filepath.Dir(expired)+`:$PATH DISK.SH
		findmnt -n -o OPTIONS $DIRECTORY | grep -q nosuid`)
}

// TestAMachineBootsWithItsUnits boots a machine of the Terraform modules under systemd, and boots
// it again. The node serves from its disk each time, and has what was written before.
func TestAMachineBootsWithItsUnits(t *testing.T) {
	testtier.In(t, testtier.Terraform)
	harness.Parallel(t)
	d := newDisks(t)
	if _, err := exec.LookPath("systemd-nspawn"); err != nil {
		t.Skip("a machine with systemd needs systemd-nspawn")
	}
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	server := s3server.Program(t)
	cmd := exec.Command("unshare", "--mount", "bash", "integration/agent/machine.sh", os.Getenv(harness.BinaryVar), server, d.insert())
	cmd.Dir = root
	said, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() == 3 {
		t.Skipf("systemd does not run in a container here: %s", said)
	}
	if want := "boots: 2, by ursula, on xfs"; err != nil || !strings.Contains(string(said), want) {
		t.Fatalf("%v; not %q:\n%s", err, want, said)
	}
}
