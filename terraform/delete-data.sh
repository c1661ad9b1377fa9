#!/usr/bin/env bash
# delete-data.sh NAME: permanently deletes the S3 bucket and the secrets of the cluster NAME, after
# terraform destroy has removed its machines. Run it in the folder of the Terraform configuration.
set -euo pipefail
(($# == 1)) || { echo "usage: delete-data.sh NAME, such as: delete-data.sh ursula" >&2; exit 2; }
name=$1

fail() {
    echo "delete-data.sh: $*. Nothing was deleted." >&2
    exit 1
}

state=$(terraform state show -no-color module.storage.aws_s3_bucket.this) || fail "the state here has no module.storage"
attribute() { sed -n "s/^    $1  *= \"\(.*\)\"$/\1/p" <<<"$state"; }
bucket=$(attribute bucket)
region=$(attribute region)

[[ $(attribute bucket_prefix) == "$name-" ]] || fail "the state here has the bucket $bucket, which does not belong to $name"
resources=$(terraform state list)
[[ $resources != *.aws_autoscaling_group.* ]] || fail "$name still has machines: run terraform destroy as docs/operate/aws.md says"

# Another account may have secrets of the same names.
account=$(aws sts get-caller-identity --region "$region" --query Account --output text)
aws s3api head-bucket --region "$region" --bucket "$bucket" --expected-bucket-owner "$account" >/dev/null ||
    fail "the AWS account $account has no bucket $bucket"

echo "This permanently deletes s3://$bucket, with all streams and backups in it, and the secrets"
echo "$name/tokens, $name/url-key, $name/ca and $name/edge in $region."
if [[ -t 0 ]]; then
    read -r -p "Type the cluster's name to continue: " answer
    [[ $answer == "$name" ]] || fail "that is not the name"
fi

# A secret that is only scheduled for deletion would block its name for 30 days.
for secret in tokens url-key ca edge; do
    aws secretsmanager delete-secret --region "$region" --secret-id "$name/$secret" --force-delete-without-recovery >/dev/null
done
aws s3 rb --region "$region" --force "s3://$bucket"
terraform state rm module.storage
