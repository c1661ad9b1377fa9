#!/bin/sh
# Waits up to TIMEOUT seconds until the Auto Scaling group GROUP has a machine, and prints why
# launches fail. launch.tf runs it, perhaps where there is neither bash nor the AWS CLI.
set -eu
: "${GROUP:?}" "${ARN:?}" "${REGION:?}" "${TIMEOUT:?}"
export AWS_PAGER='' AWS_CLI_AUTO_PROMPT=off AWS_CLI_OUTPUT_ENCODING=UTF-8 # whatever the user's settings say
deadline=$(($(date +%s) + TIMEOUT))
explain="aws autoscaling describe-scaling-activities --region $REGION --auto-scaling-group-name $GROUP --max-items 5"

# Prints the group's ARN and the lifecycle states of its machines.
describe() {
    aws autoscaling describe-auto-scaling-groups --region "$REGION" --auto-scaling-group-names "$GROUP" --output text \
        --query 'AutoScalingGroups[].[AutoScalingGroupARN, Instances[].LifecycleState]' || true
}

last_failure() {
    aws autoscaling describe-scaling-activities --region "$REGION" --auto-scaling-group-name "$GROUP" --output text --no-paginate \
        --query "Activities[?StatusCode=='Failed' || StatusCode=='Cancelled'].StatusMessage | [:1]" || true
}

contains() { [ "${1#*"$2"}" != "$1" ]; }

# The CLI does not know the provider's profile or role, so it may be in another account.
state=$(describe)
if ! contains "$state" "$ARN"; then
    echo "Not waiting for a machine, because the AWS CLI is missing or cannot see $GROUP. If none starts, run: $explain"
    exit 0
fi

printed=
until contains "$state" InService; do
    reason=$(last_failure)
    if [ -n "$reason" ] && [ "$reason" != "$printed" ]; then
        echo "The last launch of $GROUP failed, and AWS will retry it: $reason"
        printed=$reason
    fi
    if [ "$(date +%s)" -ge "$deadline" ]; then
        echo "$GROUP has no machine after $TIMEOUT s. Correct the cause, and apply again. For details, run: $explain" >&2
        exit 1
    fi
    sleep 10
    state=$(describe)
done
