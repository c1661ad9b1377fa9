#!/usr/bin/env bash
# check.sh [--wait SECONDS] [FOLDER]: checks the deployment that was applied in FOLDER, by default the current one.
# Each line says ok, skip, or FAIL with what to do. It changes nothing but its scratch streams.
# The exit status is 1 if a line fails, and 2 if the check cannot start. It must run with macOS's bash 3.2.
set +x # a trace would show the token
set -fuo pipefail
# These outrank the AWS CLI's own settings. Each script has them, so that it can be copied alone.
export AWS_PAGER='' AWS_CLI_AUTO_PROMPT=off AWS_DEFAULT_OUTPUT=text AWS_CLI_ERROR_FORMAT=legacy
export AWS_CLI_OUTPUT_ENCODING=UTF-8 AWS_CLI_FILE_ENCODING=UTF-8
token=${URSULA_TOKEN:-}
for variable in GREP_OPTIONS ${!TF_CLI_ARGS*} ${!URSULA_*}; do unset "$variable"; done

readonly runbooks=docs/operate/aws-runbooks.md
# What a probe returns, besides 0.
readonly pending=1 failed=2 skipped=3

die() {
    echo "$*" >&2
    exit 2
}

usage() { die "usage: check.sh [--wait SECONDS] [FOLDER], such as: check.sh --wait 900 terraform/examples/production"; }

# setting KEY prints a value of Terraform's output check_settings.
setting() { sed -n "s/^$1=//p" <<<"$settings"; }

# timestamp OFFSET prints the time in OFFSET seconds, with the date of GNU or BSD.
timestamp() {
    local at=$(($(date +%s) + $1))
    date -u -d "@$at" +%FT%TZ 2>/dev/null || date -u -r "$at" +%FT%TZ
}

# find_ursula prints the first program that has the command check: that of make build, the PATH, or make install.
find_ursula() {
    local program
    for program in "$(dirname "$0")/../bin/ursula" ursula ~/.local/bin/ursula; do
        "$program" check --help >/dev/null 2>&1 && echo "$program" && return
    done
}

random_hex() { od -An -N"$1" -tx1 /dev/urandom | tr -d ' \n'; }

# report VERDICT NAME TEXT prints a line, without the token, and indents the further lines of TEXT.
report() {
    local text=$3
    [[ -z $token ]] || text=${text//"$token"/TOKEN}
    printf '%-5s %-11s %s\n' "$1" "$2" "$text" | sed -e '/^$/d' -e '2,$s/^/                  /'
}

# check NAME repeats probe_NAME while it is pending, until the deadline, and reports it.
# A probe sets finding to what it saw, and remedy to what to do if it fails.
check() {
    local finding remedy status reported=
    while :; do
        finding='' remedy=''
        "probe_$1"
        status=$?
        ((status == pending && SECONDS < deadline)) || break
        [[ $finding == "$reported" ]] || report wait "$1" "$finding" >&2
        reported=$finding
        sleep 5
    done
    case $status in
    0) report ok "$1" "$finding" ;;
    "$skipped") report skip "$1" "$finding" ;;
    *)
        report FAIL "$1" "$finding"$'\n'"$remedy"
        failures=$((failures + 1))
        ;;
    esac
}

# call_aws SERVICE COMMAND ARGUMENT... sets reply to the command's output.
call_aws() {
    reply=$(AWS_MAX_ATTEMPTS=3 aws "$@" --region "$region" --output text \
        --cli-connect-timeout 10 --cli-read-timeout 20 2>"$work/error" </dev/null) && return
    finding="aws $1 $2: $(grep . "$work/error")"
    if grep -qE 'Could not connect|timeout on endpoint|Throttl' "$work/error"; then
        remedy="Check this computer's connection to AWS, and run the check again."
    fi
    grep -qE 'AccessDenied|Authoriz|Forbidden|ExpiredToken|has expired|InvalidClientTokenId|UnrecognizedClient|credentials' "$work/error" || return $pending
    remedy="Use AWS credentials of the deployment's account that permit this call: docs/operate/aws.md#tools-and-permissions"
    return $failed
}

# request URL CURL_ARGUMENT... succeeds on a 2xx. It sets code, and leaves the headers and body in $work.
request() {
    # Other users can see a program's arguments, so the token goes through a pipe.
    if ! code=$(printf 'Authorization: Bearer %s\n' "$token" | curl -q --silent --show-error --max-time 20 --header @- \
        --dump-header "$work/headers" --output "$work/body" --write-out '%{http_code}' "$@" 2>"$work/error"); then
        finding="${1%%/v1/*}: $(head -n 1 "$work/error")"
        return $pending
    fi
    [[ $code != 2?? ]] || return 0
    finding="${1%%/v1/*} answers $code"
    return $pending
}

# read_scratch BASE_URL QUERY CURL_ARGUMENT... succeeds if it reads what probe_endpoint wrote.
read_scratch() {
    request "$1$scratch?offset=-1$2" "${@:3}" || return
    finding="$1 returns other bytes than were written"
    [[ $(<"$work/body") == "$scratch" ]] || return $failed
}

traced_read() { read_scratch "$endpoint" '' --header "traceparent: 00-$trace-$(random_hex 8)-01"; }

# needs SETTING skips a probe of something that the deployment lacks.
needs() {
    finding="not in this deployment"
    [[ -n $(setting "$1") ]] || return $skipped
}

needs_endpoint() {
    finding="needs the endpoint"
    $ready || return $skipped
}

probe_endpoint() {
    local token_remedy="Set URSULA_TOKEN to a token that may create, append, read and delete below /v1/stream/: docs/operate/aws.md#credentials"
    if [[ -z $token ]]; then
        remedy=$token_remedy
        call_aws secretsmanager get-secret-value --secret-id "$name/tokens" --query SecretString || return $failed
        token=$(printf '%s\n' "$reply" | sed -n 's/^# \(ursula_[[:alnum:]_-]*\)[[:space:]]*$/\1/p' | head -n 1)
        finding="the secret $name/tokens no longer shows its first token"
        [[ -n $token ]] || return $failed
    fi
    remedy="If the name does not resolve, delegate the domain to its hosted zone in Route 53. Otherwise see the line nodes."
    # The function leaves streams with a sliding TTL to the nodes, so this one has a fixed expiry.
    if ! request "$endpoint$scratch" --request PUT --header 'Content-Type: text/plain' --header "Stream-Expires-At: $expiry" --data "$scratch"; then
        [[ $code == 40[13] ]] || return $pending
        remedy=$token_remedy
        return $failed
    fi
    created=true
    traced_read || return
    ready=true
    finding="$endpoint stores and returns a stream"
}

# cluster_status MACHINE sets reply to the status as the machine's node sees it.
cluster_status() {
    local command attempt
    call_aws ssm send-command --instance-ids "$1" --document-name AWS-RunShellScript --timeout-seconds 30 \
        --parameters '{"commands":["ursula ctl cluster status --secret-file /var/lib/ursula/admin-secret 2>&1"],"executionTimeout":["30"]}' \
        --query Command.CommandId || return
    command=$reply
    for ((attempt = 0; attempt < 20; attempt++)); do
        sleep 1
        # At first, Systems Manager may not know the invocation.
        call_aws ssm get-command-invocation --instance-id "$1" --command-id "$command" --query '[Status, StandardOutputContent]' || {
            (($? == pending)) || return $failed
            grep -q InvocationDoesNotExist "$work/error" || break
            continue
        }
        finding="ursula ctl cluster status on $1: $reply"
        case $reply in
        Success* | Failed*"not healthy"*) return 0 ;;
        Pending* | InProgress* | Delayed*) ;;
        *) break ;;
        esac
    done
    return $pending
}

# votes NODE succeeds if the table of members in reply shows that the node answers and votes.
# ANSWERS has no fixed position, because ZONE is optional. VOTES is two columns further.
votes() {
    awk -v node="$1" '$1 == node { for (i = 5; i <= 7; i++) if ($i == "yes" && $(i + 2) > 0) found = 1 } END { exit !found }' <<<"$reply"
}

probe_nodes() {
    local node machine status groups=() machines='' missing=''
    for node in $nodes; do groups+=("$name-$node"); done
    remedy="Use the AWS credentials of the deployment's account, and run terraform apply again."
    call_aws autoscaling describe-auto-scaling-groups --auto-scaling-group-names "${groups[@]}" \
        --query "AutoScalingGroups[].[AutoScalingGroupName, Instances[?LifecycleState=='InService'] | [0].InstanceId]" || return
    for node in $nodes; do
        machine=$(awk -v group="$name-$node" '$1 == group { print $2 }' <<<"$reply")
        finding="there is no Auto Scaling group $name-$node"
        [[ -n $machine ]] || return $failed
        if [[ $machine == None ]]; then
            remedy="Correct the cause, and apply again: $runbooks#a-machine-is-lost"
            call_aws autoscaling describe-scaling-activities --auto-scaling-group-name "$name-$node" --no-paginate \
                --query "Activities[0].StatusMessage || Activities[0].Description || 'no launch yet'" || return
            finding="node $node has no machine: $reply"
            return $pending
        fi
        machines+=" $machine"
    done

    remedy="Read the logs of the nodes and their agents: $runbooks#look-at-a-node"
    for machine in $machines; do
        cluster_status "$machine"
        status=$?
        ((status == pending)) || break
    done
    ((status == 0)) || return "$status"
    for node in $nodes; do votes "$node" || missing+=" $node"; done
    finding=$(
        [[ -z $missing ]] || echo "not voting:$missing"
        grep -qx healthy <<<"$reply" || grep '^not healthy' <<<"$reply" || echo "the status does not say healthy"
    )
    [[ -z $finding ]] || return $pending
    finding="healthy, and all vote: $nodes"
}

probe_streams() {
    needs_endpoint || return
    # Another home hides the user's saved contexts.
    if ! HOME=$work XDG_CONFIG_HOME=$work URSULA_TOKEN=$token "$ursula" check "$endpoint" >"$work/streams" 2>&1; then
        finding="ursula check $(printf %q "$endpoint") fails"
        remedy=$(grep -v '^ok ' "$work/streams")
        return $failed
    fi
    finding="ursula check $(printf %q "$endpoint") passes"
}

# The documents are described in docs/internals/formats/manifest.md. A root can exist without a checkpoint.
probe_checkpoint() {
    local document store
    store=s3://$(setting bucket)/cold
    remedy="Look for errors of the object store in the nodes' logs: docs/operate/troubleshooting.md#the-object-store-fails"
    for document in g00000/root.json heartbeat.json; do
        call_aws s3 cp "$store/$document" - || return
        finding="a group has no checkpoint in $store"
        [[ $reply == *'"applied":'[1-9]* && $reply != *'"applied":0'* ]] || return $pending
    done
    finding="in $store"
}

probe_edges() {
    local healthy
    needs edges && needs_endpoint || return
    remedy="Run terraform/push-image.sh if the image is missing, and read the log group /ursula/$name/edge."
    call_aws elbv2 describe-target-health --target-group-arn "$(setting edges)" --query 'TargetHealthDescriptions[].[TargetHealth.State]' || return
    healthy=$(grep -cx healthy <<<"$reply")
    finding="$healthy healthy, $(grep -cx unhealthy <<<"$reply") unhealthy"
    [[ $healthy != 0 && $finding == *', 0 unhealthy' ]] || return $pending
    read_scratch "$endpoint" '&live=long-poll' || return
    finding="$healthy healthy, and a live read is answered"
}

# The function forwards what it cannot read. Only an Age shows that a response came from S3.
probe_function() {
    local url
    needs function && needs_endpoint || return
    remedy="Read the log group /aws/lambda/$name-reader, check the quota with aws lambda get-account-settings, and let --wait exceed cold-interval."
    for url in "$(setting function)" "$endpoint"; do
        read_scratch "${url%/}" '&max_bytes=1024' || return
        finding="${url%/} answers, but not from S3, which gets a new stream within cold-interval (5 minutes)"
        grep -qi '^age:' "$work/headers" || return $pending
    done
    finding="reads from S3, at its own URL and behind the load balancer"
}

# recent_metrics STATISTIC NODE/METRIC... sets reply to a line for each that was above 0 in the last 5 minutes.
recent_metrics() {
    local metric dimensions queries=()
    for metric in "${@:2}"; do
        dimensions="{Name=Cluster,Value=$name},{Name=Node,Value=${metric%/*}}"
        [[ $metric != */disk_* ]] || dimensions+=",{Name=path,Value=/var/lib/ursula},{Name=fstype,Value=xfs}"
        queries+=("Id=m${#queries[@]},Label=$metric,MetricStat={Metric={Namespace=Ursula,MetricName=${metric#*/},Dimensions=[$dimensions]},Period=60,Stat=$1}")
    done
    call_aws cloudwatch get-metric-data --metric-data-queries "${queries[@]}" --start-time "$(timestamp -300)" --end-time "$(timestamp 60)" \
        --query "MetricDataResults[?sum(Values) > \`0\`].[Label]"
}

probe_trace() {
    needs traces && needs_endpoint || return
    remedy="Run the check again, and see the line endpoint."
    # An earlier request may have come before the collector started, or above the limit on traces.
    traced_read || return
    "trace_in_$(setting traces)"
}

trace_in_xray() {
    local id=1-${trace:0:8}-${trace:8}
    remedy="Check the collectors: $runbooks#metrics-have-stopped. With Transaction Search, look for $trace in the log group aws/spans."
    call_aws xray batch-get-traces --trace-ids "$id" --query 'Traces[?Segments].Id' || return
    finding="X-Ray lacks $id"
    [[ $reply == *"$id"* ]] || return $pending
    finding="X-Ray has $id"
}

# OTLP has no queries, but the nodes count the spans that the receiver accepts.
trace_in_otlp() {
    local node sent=()
    for node in $nodes; do sent+=("$node/ursula_trace_spans_sent_total"); done
    remedy="Check otlp_endpoint and otlp_secret. The log group /ursula/$name/node has the receiver's error."
    recent_metrics Sum "${sent[@]}" || return
    finding="the metrics of the last 5 minutes show no span that the OTLP receiver accepted"
    [[ $reply == */ursula_trace_* ]] || return $pending
    finding="the OTLP receiver accepts spans from the nodes; look there for $trace"
}

# One metric of each source that the alarms depend on: collector, agent, server and edges.
probe_metrics() {
    local node metric wanted=() missing=''
    needs metrics || return
    for node in $nodes; do wanted+=("$node/disk_used_percent" "$node/ursula_agent_alarm" "$node/ursula_store_failing"); done
    [[ -z $(setting edges) ]] || wanted+=(edge/ursula_certificate_remaining_seconds)
    remedy="Check the collectors: $runbooks#metrics-have-stopped"
    recent_metrics SampleCount "${wanted[@]}" || return
    for metric in "${wanted[@]}"; do grep -qxF "$metric" <<<"$reply" || missing+=" $metric"; done
    finding="CloudWatch has nothing from the last 5 minutes for$missing"
    [[ -z $missing ]] || return $pending
    finding="CloudWatch has recent ones from every node"
}

# A subscriber's address can be a secret URL, so it is not read.
probe_alarms() {
    local topic
    needs alarms || return
    topic=$(setting alarms)
    remedy="Set alarm_email and apply, or subscribe to $topic."
    call_aws sns list-subscriptions-by-topic --topic-arn "$topic" --query 'Subscriptions[].SubscriptionArn' || return
    [[ $reply != *PendingConfirmation* ]] || remedy="Confirm the subscription with the link in the email from AWS Notifications."
    finding="they reach nobody"
    [[ $reply == *arn:* ]] || return $failed

    remedy="Run terraform apply again."
    call_aws cloudwatch describe-alarms --alarm-name-prefix "$name-" \
        --query "MetricAlarms[?contains(AlarmActions, '$topic')].[AlarmName, ActionsEnabled, StateValue]" || return
    finding="no alarm notifies $topic"
    [[ $reply == *"$name-"* ]] || return $failed
    finding=disabled:$(awk '$2 != "True" { printf " %s", $1 }' <<<"$reply")
    [[ $finding == disabled: ]] || return $failed
    remedy="An alarm's description says what to do: aws cloudwatch describe-alarms --region $(printf %q "$region") --state-value ALARM"
    finding=raised:$(awk '$3 == "ALARM" { printf " %s", $1 }' <<<"$reply")
    [[ $finding == raised: ]] || return $pending
    finding="they have a confirmed subscriber, and none is raised"
}

clean_up() {
    if $created && ! request "$endpoint$scratch" --request DELETE; then
        echo "The scratch stream $scratch was not deleted, and expires at $expiry." >&2
    fi
    rm -r "$work"
}

wait=900
if [[ ${1:-} == --wait ]]; then
    [[ ${2:-} =~ ^[0-9]{1,5}$ ]] || usage
    wait=$((10#$2))
    shift 2
fi
[[ $# -le 1 && ${1:-} != -* ]] || usage
folder=${1:-.}

for tool in terraform aws curl; do
    command -v "$tool" >/dev/null || die "$tool is not on the PATH: docs/operate/aws.md#tools-and-permissions"
done
ursula=$(find_ursula) || die "There is no ursula in the checkout or on the PATH: run make build."
settings=$(terraform -chdir="$folder" output -raw check_settings)
name=$(setting name) region=$(setting region) endpoint=$(setting endpoint) nodes=$(setting nodes)
[[ -n $name && -n $region && -n $endpoint && -n $nodes ]] ||
    die "The folder $folder lacks the examples' output check_settings. Name the deployment's folder, and complete terraform apply there."

scratch=/v1/stream/ursula-check-$(random_hex 12)
expiry=$(timestamp $((wait + 3600)))
trace=$(printf %08x "$(date +%s)")$(random_hex 12) # X-Ray's ids begin with the time
deadline=$((SECONDS + wait))
created=false ready=false failures=0
work=$(mktemp -d) || exit 2
trap clean_up EXIT
trap 'exit 130' INT # otherwise bash goes on if the running program handles the signal

echo "Checking $name in $region, and waiting up to $wait s for it."
for line in endpoint nodes streams checkpoint edges function trace metrics alarms; do check "$line"; done
((failures == 0))
