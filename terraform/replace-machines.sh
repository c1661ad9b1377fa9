#!/usr/bin/env bash
# replace-machines.sh [--yes] NAME NODE...: gives the nodes of the cluster NAME new machines, for a new image
# or instance type. It ends one machine at a time, and only if every group keeps its quorum without it.
# It can be run again at any time. On a terminal it asks first, unless --yes is given.
set -euo pipefail
# These outrank the AWS CLI's own settings. Each script has them, so that it can be copied alone.
export AWS_PAGER='' AWS_CLI_AUTO_PROMPT=off AWS_DEFAULT_OUTPUT=text AWS_CLI_ERROR_FORMAT=legacy
export AWS_CLI_OUTPUT_ENCODING=UTF-8 AWS_CLI_FILE_ENCODING=UTF-8
[[ -z ${AWS_REGION:-} ]] || export AWS_DEFAULT_REGION=$AWS_REGION # version 1 of the AWS CLI ignores AWS_REGION
ask=true
if [[ ${1:-} == --yes ]]; then
    ask=false
    shift
fi
(($# >= 3)) || { echo "usage: replace-machines.sh [--yes] NAME NODE NODE..., such as: replace-machines.sh ursula a b c" >&2; exit 2; }
name=$1
nodes=("${@:2}")
for node in "${nodes[@]}"; do
    [[ $node =~ ^[[:alnum:]._-]+$ ]] || { echo "'$node' is not the name of a node" >&2; exit 2; }
done

machine() {
    aws autoscaling describe-auto-scaling-groups --auto-scaling-group-names "$name-$1" --output text \
        --query 'AutoScalingGroups[0].Instances[?LifecycleState==`InService`].InstanceId'
}

# The conditions are awk rules that print what stands in the way, given the output of `ursula ctl cluster status --groups`.
# They are sent as part of a quoted string, so they contain no double quote or backslash.

# A member that is slow or low on space still votes, and a new machine may be its cure. One that is behind or full has another line.
curable='/^not healthy: node [^ ]+: it is (slow:|under disk pressure, but stores entries)/ { next }'

# dispensable NODE: the other members are well, and each group of the node has two more voters. The node may be dead or absent.
dispensable() {
    echo "$curable" \
        "/^not healthy/ && !/^not healthy: node ([^ ]+ is wanted,|$1 does not answer\$)/ { print; bad = 1 }" \
        "groups && \$3 ~ /(^|,)$1(,|\$)/ && \$3 !~ /,.*,/ && !short++ { print groups; print; bad = 1 }" \
        "/^GROUP/ { groups = \$0 }"
}

# rejoined NODE: the node is a member, and nothing is wrong, except that other nodes may be absent.
rejoined() {
    echo "$curable" \
        "/^not healthy/ && !/^not healthy: node [^ ]+ is wanted,/ { print; bad = 1 }" \
        "/^NODE/, /^\$/ { if (/^$1 /) member = 1 }" \
        "END { if (!member) bad = 1 }"
}

# holds RULES NODE: asks a node whether a condition holds, and prints why not.
holds() {
    local machine command
    local status="ursula ctl cluster status --groups --secret-file /var/lib/ursula/admin-secret" # a policy may close the admin port
    local line="$status | awk '$1 /^GROUP/ { seen = 1 } END { exit bad || !seen }'"
    machine=$(machine "$2")
    [[ -n $machine ]] || { echo "node $2 has no machine"; return 1; }
    command=$(aws ssm send-command --instance-ids "$machine" --document-name AWS-RunShellScript --output text \
        --parameters "commands=[\"$line\"]" --query Command.CommandId) || return
    aws ssm wait command-executed --instance-id "$machine" --command-id "$command" 2>/dev/null && return
    aws ssm get-command-invocation --instance-id "$machine" --command-id "$command" --output text \
        --query '[StandardOutputContent, StandardErrorContent]'
    return 1
}

# await RULES TEXT NODE...: asks the nodes in turn until a condition holds.
await() {
    local other
    while true; do
        for other in "${@:3}"; do
            if holds "$1" "$other"; then return; fi
        done
        echo "waiting until $2"
        sleep 15
    done
}

# launches suspend|resume NODE
launches() { aws autoscaling "$1-processes" --auto-scaling-group-name "$name-$2" --scaling-processes Launch; }

# The ARN has the region and the account.
echo "This terminates the machines of these Auto Scaling groups, with their disks, one at a time:"
for node in "${nodes[@]}"; do
    group=$(aws autoscaling describe-auto-scaling-groups --auto-scaling-group-names "$name-$node" --output text \
        --query 'AutoScalingGroups[].AutoScalingGroupARN')
    [[ -n $group ]] || { echo "there is no group $name-$node in this account and region; nothing was terminated" >&2; exit 1; }
    echo "  $group"
done
if $ask && [[ -t 0 ]]; then
    read -r -p "Continue? [y/N] " answer
    [[ $answer == [yY]* ]] || exit 1
fi

# A run that was killed may have left a group suspended.
for node in "${nodes[@]}"; do launches resume "$node"; done

for i in "${!nodes[@]}"; do
    node=${nodes[i]}
    others=("${nodes[@]:i+1}" "${nodes[@]:0:i}")
    await "$(dispensable "$node")" "the other members are healthy, and each group of node $node has three voters" "${others[@]}"
    old=$(machine "$node")
    if [[ -n $old ]]; then
        echo "node $node: ending $old"
        # Auto Scaling would launch the replacement at once, and fail: the old machine still has the network interface.
        trap 'launches resume "$node"' EXIT
        launches suspend "$node"
        aws autoscaling terminate-instance-in-auto-scaling-group --instance-id "$old" --no-should-decrement-desired-capacity >/dev/null
        aws ec2 wait instance-terminated --instance-ids "$old"
        launches resume "$node"
        trap - EXIT
    fi
    await "$(rejoined "$node")" "node $node has a new machine, and the cluster is healthy" "${others[@]}"
    # Groups of earlier modules lack the hook of modules/nodes/main.tf, which the new machine answers.
    aws autoscaling put-lifecycle-hook --auto-scaling-group-name "$name-$node" --lifecycle-hook-name drain \
        --lifecycle-transition autoscaling:EC2_INSTANCE_TERMINATING --heartbeat-timeout 150 --default-result CONTINUE
    echo "node $node: $(machine "$node") has taken its place"
done
