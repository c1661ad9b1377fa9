#!/usr/bin/env bash
# delete-data.sh NAME: permanently deletes the S3 bucket and the secrets of the cluster NAME, after
# terraform destroy has removed its machines. Run it in the folder of the Terraform configuration.
set -euo pipefail
# These outrank the AWS CLI's own settings. Each script has them, so that it can be copied alone.
export AWS_PAGER='' AWS_CLI_AUTO_PROMPT=off AWS_DEFAULT_OUTPUT=text AWS_CLI_ERROR_FORMAT=legacy
export AWS_CLI_OUTPUT_ENCODING=UTF-8 AWS_CLI_FILE_ENCODING=UTF-8
(($# == 1)) || { echo "usage: delete-data.sh NAME, such as: delete-data.sh ursula" >&2; exit 2; }
name=$1

fail() {
    echo "delete-data.sh: $*. Nothing was deleted." >&2
    exit 1
}

# Without a -state that the user has set there, this would be the data of another deployment.
for variable in ${!TF_CLI_ARGS*}; do
    [[ ${!variable} != *-state[=\ ]* ]] || fail "$variable selects a state file, and this script takes only the folder's own state"
done
for variable in GREP_OPTIONS ${!TF_CLI_ARGS*}; do unset "$variable"; done

state=$(terraform state show -no-color module.storage.aws_s3_bucket.this) || fail "the state here has no module.storage"
attribute() { sed -n "s/^    $1  *= \"\(.*\)\"$/\1/p" <<<"$state"; }
bucket=$(attribute bucket)
region=$(attribute region)

[[ $(attribute bucket_prefix) == "$name-" ]] || fail "the state here has the bucket $bucket, which does not belong to $name"
resources=$(terraform state list)
[[ $resources != *.aws_autoscaling_group.* ]] || fail "$name still has machines: run terraform destroy as docs/operate/aws-changes.md says"

# Another account may have secrets of the same names.
account=$(aws sts get-caller-identity --region "$region" --query Account --output text)
aws s3api head-bucket --region "$region" --bucket "$bucket" --expected-bucket-owner "$account" >/dev/null ||
    fail "the AWS account $account has no bucket $bucket"

echo "This permanently deletes s3://$bucket, with all streams, backups and old versions in it, and the secrets"
echo "$name/tokens, $name/url-key, $name/ca and $name/edge in $region."
if [[ -t 0 ]]; then
    read -r -p "Type the cluster's name to continue: " answer
    [[ $answer == "$name" ]] || fail "that is not the name"
fi

batch=$(mktemp) # too long for an argument
finish() {
    (($? == 0)) || echo "delete-data.sh: the deletion is incomplete. Remove the cause, and run the script again." >&2
    rm -f "$batch"
}
trap finish EXIT

# A bucket that never had versions needs no permissions for them. Terraform itself needs the one to ask.
versioning=$(aws s3api get-bucket-versioning --region "$region" --bucket "$bucket" --query Status --output text)
if [[ $versioning != Enabled && $versioning != Suspended ]]; then
    versioning=
    aws s3 rm --region "$region" --recursive --only-show-errors "s3://$bucket"
fi

# A page has at most 1,000 versions and delete markers, which is also the limit of delete-objects.
while [[ -n $versioning ]]; do
    aws s3api list-object-versions --region "$region" --bucket "$bucket" --no-paginate --output json \
        --query '{Objects: [Versions, DeleteMarkers][].{Key: Key, VersionId: VersionId}}' >"$batch"
    count=$(grep -c '"VersionId":' "$batch") || break

    # The request succeeds even if S3 refuses some of the deletions.
    refused=$(aws s3api delete-objects --region "$region" --bucket "$bucket" --delete "file://$batch" --output text \
        --query '[Errors][].[Key, VersionId, Code, Message]')
    if [[ -n $refused ]]; then
        printf 'delete-data.sh: S3 did not delete these versions:\n%s\n' "$refused" >&2
        exit 1
    fi
    echo "Deleted $count versions and delete markers."
done

# A secret that is only scheduled for deletion would block its name for 30 days.
for secret in tokens url-key ca edge; do
    aws secretsmanager delete-secret --region "$region" --secret-id "$name/$secret" --force-delete-without-recovery >/dev/null
done
aws s3 rb --region "$region" "s3://$bucket"
terraform state rm module.storage
