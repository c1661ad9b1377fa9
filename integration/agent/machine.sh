#!/bin/bash
# machine.sh PROGRAM S3-SERVER DISK: boots a machine with systemd in a container, twice, as the Terraform modules set
# it up. Run it in a mount namespace of its own, from the root of the source. It prints how many boots a stream tells of,
# and the log if a boot fails. Exit code 3: systemd does not run in a container here.
set -euo pipefail
program=$1 server=$2 disk=$3
work=/run/ursula-machine
root=$work/root

# The machine has the programs of this one, and nothing else of it.
mkdir -p $work
mount -t tmpfs none $work
mkdir -p $work/{usr,changes,scratch} $root/{usr,etc/systemd/system,etc/ursula,var/lib,var/log,proc,sys,dev,run,tmp,root,bucket/bucket/deploy/1,attributes}
mount -t overlay none -o lowerdir=/usr,upperdir=$work/changes,workdir=$work/scratch $work/usr
mount --bind $work/usr $root/usr
for link in bin sbin lib lib64; do ln -s usr/$link $root/$link; done
: >$root/etc/machine-id
printf '%s\n' 'root:x:0:0::/root:/bin/sh' 'ursula:x:900:900::/var/lib/ursula:/bin/false' >$root/etc/passwd
printf '%s\n' 'root:x:0:' 'ursula:x:900:' >$root/etc/group

# What user data does.
install -m 755 "$program" $root/usr/bin/ursula
mkdir -p $root/usr/lib/ursula
cp -r terraform/modules/nodes/boot $root/usr/lib/ursula/boot
cat >$root/etc/ursula/machine.env <<END
BUCKET=bucket
REGION=eu-central-1
NODE=a
AWS_ACCESS_KEY_ID=machine
AWS_SECRET_ACCESS_KEY=not-a-secret
URSULA_S3_ENDPOINT=http://127.0.0.1:7070
URSULA_S3_PATH_STYLE=true
DEVICES=/dev/store
END

# What Terraform puts into the bucket.
cp "$program" $root/bucket/bucket/deploy/1/ursula-linux-arm64
cat >$root/bucket/bucket/deploy/cluster.json <<END
{"version": "1", "nodes": {"a": {"address": "127.0.0.1"}}, "secret": "dir:/bucket",
 "program": {"url": "s3://bucket/deploy/1/ursula-linux-arm64", "sha256": "$(sha256sum "$program" | cut -d ' ' -f 1)"},
 "serve": {"insecure": true, "groups": 3, "cors-origin": "https://a.example"}}
END
install -m 755 "$server" $root/usr/bin/s3-server
cat >$root/etc/systemd/system/s3.service <<END
[Service]
ExecStart=/usr/bin/s3-server --port 127.0.0.1:7070 --region eu-central-1 --access machine --secret not-a-secret posix --sidecar /attributes /bucket
END

# The only unit that each boot is for.
cat >$root/etc/systemd/system/check.service <<END
[Unit]
Wants=s3.service ursula-agent.service
[Service]
Type=oneshot
ExecStart=/bin/bash /root/check
ExecStopPost=/bin/systemctl --no-block exit
END
cat >$root/root/check <<'END'
set -euo pipefail
exec >>/root/said 2>&1
stream=http://127.0.0.1:4437/v1/stream/boots
log() { journalctl --no-pager --output cat --lines 100; }
trap 'log >/root/log' ERR
[[ -e /etc/systemd/system/ursula-agent.service ]] || bash /usr/lib/ursula/boot/boot.sh bucket eu-central-1 a
for ((i = 0; i < 300; i++)); do
    if ursula stream create $stream >/dev/null 2>&1; then break; fi
    sleep 0.1
done
echo boot | ursula stream append $stream
echo "boots: $(ursula stream read $stream | wc -l), by $(stat -c %U /proc/$(systemctl show -P MainPID ursula)), on $(findmnt -n -o FSTYPE /var/lib/ursula)"
END

# systemd-nspawn starts the machine in the cgroup "payload" below its own, and leaves that behind with controllers
# enabled for its children. Version 2 lets no process enter such a cgroup, so there each boot gets a new parent.
groups=''
if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
    groups=/sys/fs/cgroup/ursula-agent-$$
    mkdir $groups || exit 3
    trap 'find $groups -depth -type d -exec rmdir {} \;' EXIT
fi

# run_machine NAME boots the machine, and returns when it has shut down.
run_machine() (
    if [[ -n $groups ]]; then
        mkdir "$groups/$1"
        echo "$BASHPID" >"$groups/$1/cgroup.procs"
    fi
    exec systemd-nspawn --quiet --register=no --keep-unit --private-network --bind="$disk:/dev/store" -D $root \
        --console=pipe --boot -- --unit=check.service
)

for boot in first second; do
    run_machine $boot </dev/null >$work/console 2>&1 || true
    if [[ ! -e $root/root/said ]]; then
        cat $work/console
        exit 3
    fi
    if [[ -e $root/root/log ]]; then
        cat $root/root/said $root/root/log
        exit 1
    fi
done
cat $root/root/said
