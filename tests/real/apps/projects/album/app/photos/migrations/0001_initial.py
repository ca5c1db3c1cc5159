from django.db import migrations, models


class Migration(migrations.Migration):
    operations = (
        migrations.CreateModel(
            "Photo", [("id", models.IntegerField(primary_key=True)), ("caption", models.TextField())]
        ),
    )
